/**
 * A test swarm of network-namespace machines. It is created with `shoal machine`, driven through
 * the Docker CLI and the API, and always removed afterward.
 */

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { copyFile, mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { join } from "node:path";
import { bridgeName, netnsFile, switchName } from "../../src/tools/machine/netns/network.ts";
import { MachineStore } from "../../src/tools/machine/store.ts";
import { isLong, must, type Outcome, programs, run, until } from "./command.ts";

/** The long tests leave hundreds of thousands of files to delete. */
export const removalMsMax: number = isLong ? 600_000 : 120_000;

export interface ApiTask {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly DesiredState: string;
  readonly Status: {
    readonly State: string;
    readonly Err?: string;
    readonly ContainerStatus?: {
      readonly ContainerID?: string;
      readonly PID?: number;
      readonly ExitCode?: number;
    };
    readonly PortStatus?: { readonly Ports?: readonly { readonly PublishedPort: number }[] };
  };
  readonly NetworksAttachments?: readonly { readonly Addresses: readonly string[] }[];
}
export interface ApiNode {
  readonly ID: string;
  readonly Description: { readonly Hostname: string };
  readonly Spec: { readonly Role: string; readonly Availability: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

/** The time limit for a killed daemon to respond again on a busy host, in milliseconds. */
const startMsMax = 60_000;
/** A request may have to wait for an election on a busy host. */
const apiMsMax = 15_000;

/**
 * Returns a subnet to which the host has no route yet. Concurrent test files choose from separate
 * sets. A route that an interrupted run has left behind would lead to the wrong machines.
 */
function findFreeSubnet(): string {
  const workersMax = 32;
  for (let octet = Number(process.env["VITEST_POOL_ID"] ?? 0); octet < 256; octet += workersMax) {
    const subnet = `10.77.${octet}.0/24`;
    if (execFileSync("ip", ["-4", "route", "show", "root", subnet]).length === 0) return subnet;
  }
  throw new Error("no free subnet in 10.77.0.0/16; remove the machines of earlier test runs");
}

export class Swarm {
  readonly name: string;
  /**
   * The directory with the machines' state. It is on a disk-backed file system, which overlayfs
   * requires.
   */
  readonly storage: string;
  /**
   * Strings that identify this swarm's namespaces, cgroups and processes. They are set when it is
   * created.
   */
  marks: readonly string[] = [];
  readonly subnet: string = findFreeSubnet();
  readonly managers: readonly string[];
  readonly workers: readonly string[];

  /** Describes the swarm. Call `make` to create it. */
  constructor(name: string, managers: number, workers: number) {
    this.name = name;
    this.storage = `/var/tmp/shoal-${name}-${randomBytes(3).toString("hex")}`;
    const names = (letter: string, count: number) =>
      Array.from({ length: count }, (_, index) => `${name}-${letter}${index + 1}`);
    this.managers = names("m", managers);
    this.workers = names("w", workers);
  }

  static async create(name: string, managers: number, workers: number): Promise<Swarm> {
    const swarm = new Swarm(name, managers, workers);
    await swarm.make();
    return swarm;
  }

  /** Creates the machines and joins them. `more` holds extra flags for `cluster create`. */
  async make(...more: readonly string[]): Promise<void> {
    await mkdir(this.storage, { recursive: true });
    this.marks = [this.storage, new MachineStore(this.storage).hash];
    const size = [
      ...["--managers", String(this.managers.length)],
      ...["--workers", String(this.workers.length)],
      ...["--subnet", this.subnet],
    ];
    try {
      await this.machine("cluster", "create", this.name, ...size, ...more);
    } catch (error) {
      await this.destroy();
      throw error;
    }
  }

  get machines(): readonly string[] {
    return [...this.managers, ...this.workers];
  }

  /** Runs a `shoal machine` command that must succeed. */
  async machine(...args: string[]): Promise<string> {
    return await must(join(programs, "shoal"), ["machine", ...args], {
      env: { MACHINE_STORAGE_PATH: this.storage },
      timeoutMs: 120_000,
    });
  }

  /**
   * Returns the machines' addresses by name. Throws if this host has no link to them, so that
   * requests cannot be routed elsewhere.
   */
  async addresses(): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>();
    for (const machine of this.machines) {
      const address = await this.machine("ip", machine);
      const route = await must("ip", ["route", "get", address]);
      if (!route.includes(" dev shoal-")) {
        throw new Error(`this box has another way to ${address}: ${route}`);
      }
      found.set(machine, address);
    }
    return found;
  }

  /** Returns a machine's IPv6 address, or "" if it is behind NAT. */
  async ipv6Address(machine: string): Promise<string> {
    return await this.machine("inspect", "--format", "{{.Driver.IPv6Address}}", machine);
  }

  /** Returns the current address of a machine's router, or "" if it is not behind NAT. */
  async publicAddress(machine: string): Promise<string> {
    return await this.machine("inspect", "--format", "{{.Driver.PublicAddress}}", machine);
  }

  /** Returns a tcpdump command that captures all traffic between the machines. */
  tcpdumpCommand(...args: readonly string[]): readonly [string, ...string[]] {
    const namespace = netnsFile(switchName(new MachineStore(this.storage).hash));
    return ["nsenter", `--net=${namespace}`, "--", "tcpdump", "-n", "-i", bridgeName, ...args];
  }

  socket(machine: string): string {
    return join(this.storage, "machines", machine, "docker.sock");
  }

  /** Returns the environment that points the Docker CLI at a machine. */
  dockerEnvironment(machine: string): Record<string, string> {
    return {
      DOCKER_HOST: `unix://${this.socket(machine)}`,
      DOCKER_CONFIG: join(this.storage, "docker-config"),
    };
  }

  /** Runs the Docker CLI against a machine's socket. */
  async dockerRun(machine: string, args: readonly string[], input?: string): Promise<Outcome> {
    const env = this.dockerEnvironment(machine);
    return await run("docker", args, { env, ...(input === undefined ? {} : { input }) });
  }

  /** Runs a Docker CLI command that must succeed, and returns its trimmed output. */
  async docker(machine: string, ...args: string[]): Promise<string> {
    const { code, out, err } = await this.dockerRun(machine, args);
    if (code !== 0)
      throw new Error(`docker ${args.join(" ")} on ${machine}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  /** Calls a machine's Engine API and returns the parsed JSON body. */
  async api<T>(machine: string, path: string, timeoutMs: number = apiMsMax): Promise<T> {
    return await new Promise<T>((resolve, reject) => {
      const outgoing = request(
        { socketPath: this.socket(machine), path: `/v1.50${path}`, timeout: timeoutMs },
        (response) => {
          let text = "";
          response.on("data", (chunk) => {
            text += String(chunk);
          });
          response.on("end", () =>
            response.statusCode === 200
              ? resolve(JSON.parse(text) as T)
              : reject(new Error(`GET ${path} on ${machine}: ${response.statusCode} ${text}`)),
          );
        },
      );
      outgoing.once("timeout", () =>
        outgoing.destroy(new Error(`GET ${path} on ${machine}: no answer`)),
      );
      outgoing.once("error", reject);
      outgoing.end();
    });
  }

  async nodes(machine: string): Promise<readonly ApiNode[]> {
    return await this.api(machine, "/nodes");
  }

  /** Returns the leader according to `machine`, or null if there is none. */
  async leader(machine: string): Promise<string | null> {
    const nodes = await this.nodes(machine);
    return nodes.find((node) => node.ManagerStatus?.Leader === true)?.Description.Hostname ?? null;
  }

  /** Waits until a manager reports a node in the given state. */
  async nodeIs(manager: string, machine: string, state: "ready" | "down"): Promise<void> {
    await until(`${machine} to be ${state}`, async () => {
      const node = (await this.nodes(manager)).find((one) => one.Description.Hostname === machine);
      return node?.Status.State === state ? true : null;
    });
  }

  /** Waits until a manager reports every node as ready. */
  async allReady(manager: string): Promise<void> {
    await until("all nodes to be ready", async () => {
      const nodes = await this.nodes(manager);
      return nodes.every((node) => node.Status.State === "ready") ? true : null;
    });
  }

  /** Waits until a machine's daemon responds and is connected to its core. */
  async answers(machine: string): Promise<void> {
    await until(
      `${machine} to answer, core included`,
      async () => {
        const { Components } = await this.api<{
          readonly Components: readonly { readonly Name: string; readonly Version: string }[];
        }>(machine, "/version");
        const core = Components.find(({ Name }) => Name === "shoal-core");
        return core !== undefined && core.Version !== "" ? true : null;
      },
      startMsMax,
    );
  }

  async tasks(machine: string, service: string): Promise<readonly ApiTask[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: { [service]: true } }));
    return await this.api(machine, `/tasks?filters=${filters}`);
  }

  /** Returns the tasks that are running and meant to run. */
  async running(machine: string, service: string): Promise<readonly ApiTask[]> {
    const tasks = await this.tasks(machine, service);
    return tasks.filter(
      (task) => task.DesiredState === "running" && task.Status.State === "running",
    );
  }

  /** Waits until exactly `count` tasks are running, and none is on an excluded node. */
  async converged(
    machine: string,
    service: string,
    count: number,
    options: { readonly notOn?: readonly string[]; readonly timeoutMs?: number } = {},
  ): Promise<readonly ApiTask[]> {
    const lost = new Set(options.notOn ?? []);
    return await until(
      `${count} tasks of ${service} running`,
      async () => {
        const [tasks, nodes] = [await this.running(machine, service), await this.nodes(machine)];
        const names = new Map(nodes.map((node) => [node.ID, node.Description.Hostname]));
        const there = tasks.filter((task) => !lost.has(names.get(task.NodeID ?? "") ?? ""));
        return there.length === count ? there : null;
      },
      options.timeoutMs ?? 30_000,
    );
  }

  /**
   * Imports `busybox:latest` on every machine. Its web server responds with the task's hostname.
   */
  async loadBusybox(): Promise<void> {
    const tar = await busyboxTar(this.storage);
    await Promise.all(
      this.machines.map((machine) => this.docker(machine, "import", tar, "busybox:latest")),
    );
  }

  /** Returns the last log lines of every machine's daemon and core, for diagnosing failures. */
  async logs(lines = 25): Promise<string> {
    const files = this.machines.flatMap((machine) => [
      join(this.storage, "machines", machine, "*.log"),
      join(this.storage, "machines", machine, "run", "*.log"),
    ]);
    const { out } = await run("sh", ["-c", `tail -n ${lines} ${files.join(" ")} 2>/dev/null`]);
    return out;
  }

  /** Runs part of a test, and attaches the logs to any failure. */
  async explained<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw new Error(`${String(error)}\n${await this.logs()}`, { cause: error });
    }
  }

  /** Removes everything, even after a failure, and reports what it could not remove. */
  async destroy(): Promise<void> {
    const shoal = join(programs, "shoal");
    const env = { MACHINE_STORAGE_PATH: this.storage };
    const { out } = await run(shoal, ["machine", "ls", "-q"], { env });
    const names = out.split("\n").filter(Boolean);
    if (names.length > 0) {
      const removal = await run(shoal, ["machine", "rm", "-f", ...names], {
        env,
        timeoutMs: removalMsMax,
      });
      if (removal.code !== 0)
        throw new Error(`machines were left behind: ${removal.out}${removal.err}`);
    }
    await rm(this.storage, { recursive: true, force: true });
  }
}

/** Writes a root file system with the static busybox `program` as a tar file in `folder`, and returns its path. */
export async function busyboxTar(folder: string, program = "/bin/busybox"): Promise<string> {
  const root = join(folder, "busybox-root");
  const tar = join(folder, "busybox.tar");
  for (const directory of ["bin", "etc", "tmp", "root", "www", "proc", "sys", "dev"]) {
    await mkdir(join(root, directory), { recursive: true });
  }
  await copyFile(program, join(root, "bin/busybox"));
  const applets = (await must("/bin/busybox", ["--list"])).split("\n");
  for (const applet of applets) {
    if (applet !== "busybox") await symlink("busybox", join(root, "bin", applet));
  }
  await writeFile(
    join(root, "etc/passwd"),
    "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n",
  );
  await writeFile(join(root, "etc/group"), "root:x:0:\nnogroup:x:65534:\n");
  await must("tar", ["-C", root, "-cf", tar, "."]);
  await rm(root, { recursive: true, force: true });
  return tar;
}

/** The command of a task that serves its hostname over HTTP on port 80. */
export const webCommand: readonly string[] = [
  "sh",
  "-c",
  "hostname > /www/index.html && exec httpd -f -p 80 -h /www",
];
