/** Checks which daemon `shoal` selects, and that the Docker CLI selects the same one. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { resolveEndpoint } from "./host.ts";
import { dockerMajorVersion } from "./testing/docker-command.ts";
import { FixtureEngine, runCli } from "./testing/fixture-engine.ts";

const root = mkdtempSync(join(tmpdir(), "shoal-context-"));
const names = ["flag", "variable", "current", "host-flag", "host-variable", "other"];
const engines = new Map<string, FixtureEngine>();
const hostOf = (name: string): string => engines.get(name)?.host ?? "";
const noFlags = {
  host: null,
  tls: null,
  tlsVerify: null,
  caFile: null,
  certFile: null,
  keyFile: null,
};

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

function addContext(
  directory: string,
  name: string,
  docker: object,
  files: readonly string[] = [],
): void {
  const id = createHash("sha256").update(name).digest("hex");
  const metadata = { Name: name, Metadata: {}, Endpoints: { docker } };
  write(`${directory}/contexts/meta/${id}/meta.json`, JSON.stringify(metadata));
  for (const file of files) write(`${directory}/contexts/tls/${id}/docker/${file}`, `the ${file}`);
}

beforeAll(async () => {
  for (const name of names) {
    engines.set(name, await FixtureEngine.open({ "GET /info": { json: { Name: name } } }));
    addContext(".docker", name, { Host: hostOf(name) });
  }
  write(".docker/config.json", '{"currentContext": "current"}');
  write("elsewhere/config.json", '{"currentContext": "current"}');
  addContext("elsewhere", "current", { Host: hostOf("other") });
  write("stale/config.json", '{"currentContext": "removed"}');
  write("broken/config.json", '{"currentContext": "current", "auths": {"secret"');
  addContext(".docker", "pipe", { Host: "npipe:////./pipe/docker_engine" });
  addContext(".docker", "empty", {});
});
afterAll(async () => {
  for (const engine of engines.values()) await engine.close();
  rmSync(root, { recursive: true });
});

/** In the flags and variables, `@NAME` is the address of an engine and `~` is the home directory. */
const selections: readonly (readonly [flags: string, variables: string, expected: string])[] = [
  ["", "", "current"],
  ["", "DOCKER_CONTEXT=variable", "variable"],
  ["", "DOCKER_CONTEXT= DOCKER_HOST=", "current"],
  ["", "DOCKER_CONTEXT=variable DOCKER_HOST=@host-variable", "host-variable"],
  ["-H @host-flag", "DOCKER_CONTEXT=absent DOCKER_HOST=@host-variable", "host-flag"],
  ["--context flag", "DOCKER_CONTEXT=variable DOCKER_HOST=@host-variable", "flag"],
  ["-c flag", "", "flag"],
  ["--context=default", "DOCKER_HOST=@host-variable", "host-variable"],
  ["", "DOCKER_CONFIG=~/elsewhere", "other"],
  ["--config ~/elsewhere", "DOCKER_CONFIG=~/stale", "other"],
  ["", "DOCKER_CONFIG=~/broken DOCKER_HOST=@host-variable", "host-variable"],
];

function invocation(flags: string, variables: string): [string[], Record<string, string>] {
  const words = (text: string): string[] =>
    (text.match(/\S+/g) ?? []).map((word) =>
      word.replace("~", root).replace(/@(.*)/, (_, name: string) => hostOf(name)),
    );
  const env = Object.fromEntries(words(variables).map((word) => word.split("=")));
  return [[...words(flags), "info", "-f", "{{.Name}}"], { HOME: root, ...env }];
}

it.for([
  ...selections,
  ["", "DOCKER_CONTEXT=variable SHOAL_HOST=@host-variable", "host-variable"] as const,
])("shoal %s with %s selects %s", async ([flags, variables, expected]) => {
  const result = await runCli(...invocation(flags, variables));
  expect(result).toEqual({ code: 0, out: `${expected}\n`, err: "" });
});

describe.skipIf(dockerMajorVersion() < 28)("compared with Docker CLI 28 or later", () => {
  it("Docker selects the same daemons", async () => {
    for (const [flags, variables, expected] of selections) {
      const [args, env] = invocation(flags, variables);
      const options = { env: { ...env, PATH: process.env["PATH"] ?? "" } };
      const { stdout } = await promisify(execFile)("docker", args, options);
      expect([flags, variables, stdout]).toEqual([flags, variables, `${expected}\n`]);
    }
  });
});

// These cases resolve the endpoint without connecting, so that a fault cannot reach a real daemon.
it.for([
  [{ context: "absent" }, {}, /context "absent": context not found: open .*meta.json: no such/],
  [{}, { DOCKER_CONTEXT: "absent" }, /context "absent": context not found/],
  [{}, { DOCKER_CONFIG: join(root, "stale") }, /context "removed": context not found/],
  [{}, { DOCKER_CONFIG: join(root, "broken") }, /config.json is not valid JSON. Repair the file/],
  [{ context: "pipe" }, {}, /cannot connect to npipe:.*only unix:.*ssh:/],
  [{ context: "empty" }, {}, /has no daemon address/],
  [{ context: "flag", tlsVerify: true }, {}, /has its own TLS settings/],
  [{ context: "flag", host: "unix:///a" }, {}, /cannot specify both --host and --context/],
] as const)("%j with %j is refused", ([flags, env, message]) => {
  expect(() => resolveEndpoint({ ...noFlags, ...flags }, { HOME: root, ...env })).toThrow(message);
});

it("the default context is the local socket, even if the config file is broken", () => {
  const env = { DOCKER_CONFIG: join(root, "broken"), DOCKER_CONTEXT: "absent" };
  expect(resolveEndpoint({ ...noFlags, context: "default" }, env)).toMatchObject({
    path: "/run/shoal/shoal.sock",
  });
});

it.for([
  [
    ["ca.pem", "cert.pem", "key.pem"],
    false,
    { ca: "the ca.pem", cert: "the cert.pem", key: "the key.pem", verify: true },
  ],
  [
    ["cert.pem", "key.pem"],
    false,
    { ca: "", cert: "the cert.pem", key: "the key.pem", verify: true },
  ],
  [[], true, { ca: "", cert: null, key: null, verify: false }],
  [[], false, null],
] as const)(
  "a context with %j and SkipTLSVerify %s has its own TLS settings",
  ([files, skips, tls]) => {
    const name = `tls-${files.length}-${skips}`;
    addContext(".docker", name, { Host: "tcp://[2001:db8::1]:2378", SkipTLSVerify: skips }, files);
    const env = { HOME: root, DOCKER_TLS_VERIFY: "1", DOCKER_CERT_PATH: "/nonexistent" };
    expect(resolveEndpoint({ ...noFlags, context: name }, env)).toMatchObject({
      address: "2001:db8::1",
      port: 2378,
      tls,
    });
  },
);

it.for([
  [["--context", "flag", "doctor"], /remove --host or --context/],
  [
    ["import", "docker", "check", "--docker-socket", join(root, "none")],
    /the context "current" cannot be used/,
  ],
] as const)("%j does not act on this host instead of the selected one", async ([args, message]) => {
  const { code, err } = await runCli(args, { HOME: root });
  expect([code, err]).toEqual([1, expect.stringMatching(message)]);
});
