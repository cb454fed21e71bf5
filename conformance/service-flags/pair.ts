/** Runs one case with the Docker CLI and with `shoal`, against a server that records the requests. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type CliResult,
  FixtureEngine,
  type Routes,
  runCli,
} from "../../src/cli/testing/fixture-engine.ts";
import type { ServiceSpecJson } from "../../src/specs/engine-types.ts";
import { type Case, commandLine } from "./generate.ts";
import { networkIds } from "./services.ts";
import { callerEnv, envFiles } from "./values.ts";

/** What a command did. A command that was refused has sent no spec. */
export interface Outcome {
  readonly exitCode: number;
  readonly refusal?: string;
  readonly query?: Record<string, string>;
  readonly registryUser?: string;
  readonly spec?: ServiceSpecJson;
}

export class Pair {
  readonly #directory = mkdtempSync(join(tmpdir(), "shoal-service-flags-"));

  constructor() {
    const login = (user: string) => ({ auth: Buffer.from(`${user}:secret`).toString("base64") });
    const auths = {
      "https://index.docker.io/v1/": login("hub"),
      "registry.test:5000": login("own"),
    };
    for (const [name, text] of Object.entries({
      ...envFiles,
      "config.json": JSON.stringify({ auths }),
    })) {
      writeFileSync(join(this.#directory, name), text);
    }
  }

  async run(generated: Case): Promise<{ docker: Outcome; shoal: Outcome }> {
    const [docker, shoal] = await Promise.all([
      this.#record(generated, runDocker),
      this.#record(generated, runCli),
    ]);
    return { docker, shoal };
  }

  close(): void {
    rmSync(this.#directory, { recursive: true });
  }

  async #record(
    generated: Case,
    run: (args: readonly string[], env: Record<string, string>) => Promise<CliResult>,
  ): Promise<Outcome> {
    const engine = await FixtureEngine.open(routes(generated.existing));
    try {
      const args = commandLine(generated).map((word) =>
        word.replace(/\w+\.env$/, (name) => join(this.#directory, name)),
      );
      const env = { ...callerEnv, DOCKER_HOST: engine.host, DOCKER_CONFIG: this.#directory };
      const { code, err } = await run(args, env);
      const sent = engine.requests.find(({ method }) => method === "POST");
      if (sent === undefined) {
        const lines = err.split("\n").filter((line) => !line.includes("level=warning"));
        return { exitCode: code, refusal: lines[0] ?? "" };
      }
      const auth = engine.registryAuth.find(([path]) => path === sent.path)?.[1];
      return {
        exitCode: code,
        query: Object.fromEntries(new URL(sent.path, "http://engine").searchParams),
        registryUser: (auth as { username?: string } | undefined)?.username ?? "",
        spec: sent.body as ServiceSpecJson,
      };
    } finally {
      await engine.close();
    }
  }
}

function runDocker(args: readonly string[], env: Record<string, string>): Promise<CliResult> {
  return new Promise((resolve) => {
    const options = { env: { ...env, PATH: process.env["PATH"] ?? "" }, timeout: 50_000 };
    execFile("docker", args, options, (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
}

function routes(existing: ServiceSpecJson): Routes {
  const files = (kind: string) => ({
    json: ["key", "key2", "cert"].map((name) => ({ ID: `${kind}-${name}`, Spec: { Name: name } })),
  });
  const image = (...architectures: string[]) => ({
    json: {
      Descriptor: { digest: `sha256:${"a".repeat(64)}` },
      Platforms: architectures.map((architecture) => ({ architecture, os: "linux" })),
    },
  });
  const networks = Object.entries(networkIds).flatMap(([name, id]) =>
    [name, id].map((key) => [`GET /networks/${key}`, { json: { Id: id, Name: name } }]),
  );
  return {
    ...Object.fromEntries(networks),
    "GET /networks/name%3Dfront": { status: 404, json: { message: "no such network" } },
    "GET /networks/name=front": { status: 404, json: { message: "no such network" } },
    "GET /secrets": files("secret"),
    "GET /configs": files("config"),
    "GET /distribution/busybox:latest/json": image("amd64", "arm", "arm64"),
    "GET /distribution/busybox:2/json": image("amd64"),
    [`GET /distribution/busybox@sha256:${"b".repeat(64)}/json`]: image("riscv64"),
    "GET /distribution/registry.test:5000/app:latest/json": image(),
    "GET /services/web": { json: { ID: "id", Version: { Index: 12 }, Spec: existing } },
    "POST /services/create": { status: 201, json: { ID: "id" } },
    "POST /services/id/update": { json: {} },
  };
}
