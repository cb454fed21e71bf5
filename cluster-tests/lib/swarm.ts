/**
 * A set of test nodes in network namespaces. It is created with `shoal machine`, and always removed
 * afterward.
 */

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { copyFile, mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { policySpeedVariable } from "../../src/daemon/policy-speed.ts";
import { getReachableAddress } from "../../src/tools/machine/behind.ts";
import { bridgeName, netnsFile, switchName } from "../../src/tools/machine/netns/network.ts";
import { MachineStore } from "../../src/tools/machine/store.ts";
import { isLong, must, type Outcome, programs, run } from "./command.ts";
import { type ApiNode, type ApiTask, type ConvergeOptions, TestNode } from "./test-node.ts";

export type { ApiNode, ApiTask };

/** The long tests leave hundreds of thousands of files to delete. */
export const removalMsMax: number = isLong ? 600_000 : 120_000;

/** A request may have to wait for an election on a busy host. */
const requestMsMax = 15_000;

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

/**
 * Flags for `make` that shorten the waits on `policyClock` (src/lib/clock.ts) to a tenth. Heartbeats,
 * elections, leases and the durations that users set keep their length.
 */
export const fastPolicy: readonly string[] = ["--engine-env", `${policySpeedVariable}=10`];

/** What another process needs in order to use an existing swarm. */
export interface SwarmPlace {
  readonly storage: string;
  readonly subnet: string;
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
  readonly subnet: string;
  readonly managers: readonly string[];
  readonly workers: readonly string[];

  /** Describes the swarm. Call `make` to create it. */
  constructor(name: string, managers: number, workers: number, place?: SwarmPlace) {
    this.name = name;
    this.storage = place?.storage ?? `/var/tmp/shoal-${name}-${randomBytes(3).toString("hex")}`;
    this.subnet = place?.subnet ?? findFreeSubnet();
    if (place !== undefined) this.marks = this.#findMarks();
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
    this.marks = this.#findMarks();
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

  #findMarks(): readonly string[] {
    return [this.storage, new MachineStore(this.storage).hash];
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
    const store = new MachineStore(this.storage);
    for (const machine of this.machines) {
      const address = getReachableAddress(await store.get(machine));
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

  /** Returns the node of a machine. The methods below are shorthands for its methods. */
  node(machine: string): TestNode {
    const [folder, socket] = [this.storage, this.socket(machine)];
    return new TestNode({ name: machine, folder, socket, apiVersion: "1.50", requestMsMax });
  }

  dockerEnvironment(machine: string): Record<string, string> {
    return this.node(machine).dockerEnvironment;
  }

  async dockerRun(machine: string, args: readonly string[], input?: string): Promise<Outcome> {
    return await this.node(machine).dockerWithInput(args, input);
  }

  async docker(machine: string, ...args: string[]): Promise<string> {
    return await this.node(machine).docker(...args);
  }

  async api<T>(machine: string, path: string, timeoutMs?: number): Promise<T> {
    return await this.node(machine).get<T>(path, timeoutMs);
  }

  async nodes(machine: string): Promise<readonly ApiNode[]> {
    return await this.node(machine).nodes();
  }

  async nodeIs(manager: string, machine: string, state: "ready" | "down"): Promise<void> {
    await this.node(manager).nodeIs(machine, state);
  }

  async allReady(manager: string): Promise<void> {
    await this.node(manager).nodesReady();
  }

  async answers(machine: string): Promise<void> {
    await this.node(machine).answers();
  }

  async tasks(machine: string, service: string): Promise<readonly ApiTask[]> {
    return await this.node(machine).tasks(service);
  }

  async running(machine: string, service: string): Promise<readonly ApiTask[]> {
    return await this.node(machine).running(service);
  }

  async converged(
    machine: string,
    service: string,
    count: number,
    options: ConvergeOptions = {},
  ): Promise<readonly ApiTask[]> {
    return await this.node(machine).converged(service, count, options);
  }

  /** Returns the leader according to `machine`, or null if there is none. */
  async leader(machine: string): Promise<string | null> {
    const nodes = await this.nodes(machine);
    return nodes.find((node) => node.ManagerStatus?.Leader === true)?.Description.Hostname ?? null;
  }

  /**
   * Gives every machine the same `busybox:latest`. Separate imports would differ in their time, and
   * a node would replace its image with a newer one in the middle of a test.
   */
  async loadBusybox(): Promise<void> {
    const [first = "", ...others] = this.machines;
    await this.node(first).importImage(await busyboxTar(this.storage), "busybox:latest");
    if (others.length === 0) return;
    const archive = join(this.storage, "busybox-image.tar");
    await this.docker(first, "save", "--output", archive, "busybox:latest");
    await Promise.all(others.map((machine) => this.docker(machine, "load", "--input", archive)));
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
    const names: string[] = [];
    const records = await new MachineStore(this.storage).list((damaged) => names.push(damaged));
    names.push(...records.map(({ name }) => name));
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
