/** A swarm with a dashboard for the tests of logins, and the terminals of those who log in to it. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { AuditEntry } from "../../src/features/access/model/audit.ts";
import { machineNetnsName, netnsFile } from "../../src/tools/machine/netns/network.ts";
import { MachineStore } from "../../src/tools/machine/store.ts";
import { Browser } from "./browser.ts";
import { must, type Outcome, programs, run, until } from "./command.ts";
import type { Swarm } from "./swarm.ts";

export const dashboardName = "dashboard.test";
const shoalProgram = join(programs, "shoal");

/** The first worker is the only entry node, so that the proxy outlives every manager. */
export class Logins {
  readonly swarm: Swarm;
  addresses: ReadonlyMap<string, string> = new Map();
  /** The address at which the machines reach the servers of the test. */
  hostAddress = "";
  /** The manager that receives the admin's commands. */
  #manager: string;
  readonly #entry: string;

  constructor(swarm: Swarm) {
    this.swarm = swarm;
    this.#manager = swarm.managers[0] ?? "";
    this.#entry = swarm.workers[0] ?? "";
  }

  async open(): Promise<void> {
    this.addresses = await this.swarm.addresses();
    const route = await must("ip", ["route", "get", this.entryAddress]);
    this.hostAddress = / src (\S+)/.exec(route)?.[1] ?? "";
    const settings = `--http-dashboard ${dashboardName} --http-constraint-add node.role==worker`;
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await this.shoal("swarm", "update", "--dispatcher-heartbeat", "20s", ...settings.split(" "));
    await this.write("hosts", `${this.entryAddress} ${dashboardName}\n`);
    await this.write("ca.pem", await until("the swarm's CA", () => this.shoal("http", "ca")));
  }

  get entryAddress(): string {
    return this.addresses.get(this.#entry) ?? "";
  }

  /** Runs a command as the admin. */
  shoal(...args: string[]): Promise<string> {
    return must(shoalProgram, args, { env: this.swarm.dockerEnvironment(this.#manager) });
  }

  async write(name: string, text: string): Promise<string> {
    const path = join(this.swarm.storage, name);
    await writeFile(path, text);
    return path;
  }

  async readAudit(): Promise<AuditEntry[]> {
    const lines = await this.shoal("audit", "--format", "json");
    return lines.split("\n").map((line) => JSON.parse(line));
  }

  findLeader(): Promise<string> {
    return until("a leader", () => this.swarm.leader(this.#manager));
  }

  /** Powers the leader off, and waits for no election. Returns a function that starts it again. */
  async killLeader(): Promise<() => Promise<void>> {
    const leader = await this.findLeader();
    this.#manager = this.swarm.managers.find((name) => name !== leader) ?? "";
    await this.swarm.machine("kill", leader);
    return async () => {
      await this.swarm.machine("start", leader);
      await until(`${leader} to rejoin`, () => this.swarm.leader(leader));
    };
  }

  /**
   * Chromium aborts its requests whenever an address of its host changes, as it does for each swarm
   * of another test. So it runs in the network namespace of the entry node.
   */
  async openBrowser(): Promise<Browser> {
    const store = new MachineStore(this.swarm.storage);
    const netns = machineNetnsName(store.hash, (await store.get(this.#entry)).index);
    const rules = `MAP *.test ${this.entryAddress}, MAP * ~NOTFOUND, EXCLUDE ${this.hostAddress}, EXCLUDE ${this.entryAddress}`;
    const flags = ["--ignore-certificate-errors", `--host-resolver-rules=${rules}`];
    return await Browser.open(["nsenter", `--net=${netnsFile(netns)}`, "--", "chromium", ...flags]);
  }

  createTerminal(variables: Readonly<Record<string, string>> = {}): Terminal {
    return new Terminal(this.swarm.storage, variables);
  }
}

export interface PendingLogin {
  readonly link: string;
  readonly code: string;
  readonly outcome: Promise<Outcome>;
}

/** A computer without a context. It resolves the dashboard's name, and trusts its certificate. */
export class Terminal {
  readonly #hosts: string;
  readonly #env: Readonly<Record<string, string>>;

  constructor(storage: string, variables: Readonly<Record<string, string>>) {
    this.#hosts = join(storage, "hosts");
    this.#env = {
      PATH: process.env["PATH"] ?? "",
      DOCKER_CONFIG: join(storage, `terminal-${randomUUID()}`),
      SSL_CERT_FILE: join(storage, "ca.pem"),
      ...variables,
    };
  }

  /** Runs the Docker CLI with the current context. */
  docker(...args: string[]): Promise<Outcome> {
    return run("env", [...this.#isolate(), "docker", ...args]);
  }

  shoal(...args: string[]): Promise<Outcome> {
    return run("env", [...this.#isolate(), shoalProgram, ...args]);
  }

  /** Starts `shoal login`, and resolves when it waits for a person. */
  async startLogin(...args: string[]): Promise<PendingLogin> {
    const script = 'mount --bind "$0" /etc/hosts; exec env "$@"';
    const command = [this.#hosts, ...this.#isolate(), shoalProgram, "login", ...args];
    const child = spawn("unshare", ["--mount", "sh", "-ec", script, ...command]);
    onTestFinished(() => void child.kill("SIGKILL"));
    const output = { out: "", err: "" };
    child.stdout.on("data", (chunk) => {
      output.out += String(chunk);
    });
    child.stderr.on("data", (chunk) => {
      output.err += String(chunk);
    });
    const outcome = once(child, "close").then(([code]) => ({ code: code ?? 1, ...output }));
    return await until("the link of shoal login", async () => {
      const [, link, code] = /(https:\S+)[\s\S]+ code is (\S+)\./.exec(output.err) ?? [];
      if (link === undefined || code === undefined) throw new Error(output.err);
      return { link, code, outcome };
    });
  }

  /** Returns the arguments of `env` that hide the variables of the CI job that runs this test. */
  #isolate(): readonly string[] {
    return ["-i", ...Object.entries(this.#env).map((pair) => pair.join("="))];
  }
}
