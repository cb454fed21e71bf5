/**
 * Manages a machine's cgroups, which have the same path in every mounted hierarchy. Supports v1,
 * hybrid and v2.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { killWaitMs, pollIntervalMs } from "../limits.ts";
import { pause } from "../process.ts";

const createAttemptsMax = 5;

export interface Hierarchy {
  readonly mountPoint: string;
  readonly version: 1 | 2;
}

/** Returns the cgroup hierarchies that are mounted on this host, according to mountinfo(5). */
export function hierarchies(
  mountinfo: string = readFileSync("/proc/self/mountinfo", "utf8"),
): Hierarchy[] {
  const byMountPoint = new Map<string, Hierarchy>();
  for (const line of mountinfo.split("\n")) {
    const [left, right] = line.split(" - ");
    const mountPoint = left?.split(" ")[4];
    const type = right?.split(" ")[0];
    if (mountPoint === undefined || left?.split(" ")[3] !== "/") continue;
    if (type === "cgroup") byMountPoint.set(mountPoint, { mountPoint, version: 1 });
    if (type === "cgroup2") byMountPoint.set(mountPoint, { mountPoint, version: 2 });
  }
  return [...byMountPoint.values()];
}

/**
 * Creates `path` in every hierarchy. With v2, it enables the controllers in each ancestor. With v1,
 * each cpuset inherits its parent's CPUs and memory nodes.
 */
export function createCgroup(path: string): void {
  for (const hierarchy of hierarchies()) {
    for (let attempt = 1; ; attempt += 1) {
      try {
        createInHierarchy(hierarchy, path);
        break;
      } catch (error) {
        // Another command removes a shared ancestor when its own last machine is gone.
        const { code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
        if ((code === "ENOENT" || code === "ENODEV") && attempt < createAttemptsMax) continue;
        const directory = join(hierarchy.mountPoint, path);
        throw failure("internal", `creating cgroup ${directory}: ${errorMessage(error)}`, error);
      }
    }
  }
}

function createInHierarchy({ mountPoint, version }: Hierarchy, path: string): void {
  let directory = mountPoint;
  for (const part of path.split("/").filter((name) => name !== "")) {
    if (version === 2) enableControllers(directory);
    directory = join(directory, part);
    try {
      mkdirSync(directory);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
    if (version === 1) inheritCpuset(directory);
  }
}

/**
 * Sets the CPU weight of the top-level machine cgroup, and of each storage path's cgroup, in
 * proportion to the number of machines in it. Each machine then gets the same CPU share as a
 * process on the host. Does nothing if the cgroups do not exist.
 */
export function updateCpuWeights(path: string): void {
  for (const { mountPoint, version } of hierarchies()) {
    const rootCgroup = join(mountPoint, path);
    const file = version === 1 ? "cpu.shares" : "cpu.weight";
    const [defaultWeight, maxWeight] = version === 1 ? [1024, 262_144] : [100, 10_000];
    if (!existsSync(join(rootCgroup, file))) continue;
    const setWeight = (directory: string, machines: number): void => {
      try {
        writeFileSync(
          join(directory, file),
          String(Math.min(maxWeight, defaultWeight * Math.max(1, machines))),
        );
      } catch (error) {
        // Another command has just removed the last machine in this cgroup.
        if (!["ENOENT", "ENODEV"].includes((error as NodeJS.ErrnoException).code ?? ""))
          throw error;
      }
    };
    let totalMachines = 0;
    for (const storage of childCgroups(rootCgroup)) {
      const machines = childCgroups(storage).length;
      setWeight(storage, machines);
      totalMachines += machines;
    }
    setWeight(rootCgroup, totalMachines);
  }
}

/** Returns the files to which a process writes its PID to join `path`. */
export function membershipFiles(path: string): string[] {
  return hierarchies().map(({ mountPoint }) => join(mountPoint, path, "cgroup.procs"));
}

/** Returns the host PIDs of the processes in `path` and its descendants, across all hierarchies. */
export function processesIn(path: string): Set<number> {
  const pids = new Set<number>();
  for (const { mountPoint } of hierarchies()) {
    for (const directory of listTree(join(mountPoint, path))) {
      for (const line of readFileOrDefault(join(directory, "cgroup.procs"), "").split("\n")) {
        if (/^[1-9]\d*$/.test(line)) pids.add(Number(line));
      }
    }
  }
  return pids;
}

/** Returns the total CPU time used in `path`, or 0 if no hierarchy tracks it. */
export function cgroupCpuSeconds(path: string): number {
  for (const { mountPoint, version } of hierarchies()) {
    const cgroup = join(mountPoint, path);
    const text =
      version === 1
        ? readFileOrDefault(join(cgroup, "cpuacct.usage"), "")
        : (/^usage_usec (\d+)$/m.exec(readFileOrDefault(join(cgroup, "cpu.stat"), ""))?.[1] ?? "");
    if (text !== "") return Number(text) / (version === 1 ? 1e9 : 1e6);
  }
  return 0;
}

/**
 * Kills all processes in `path` and its descendants, and waits until they are gone. Throws
 * `internal` on a timeout.
 */
export async function killAll(path: string): Promise<void> {
  const deadline = Date.now() + killWaitMs;
  for (;;) {
    const pids = [...processesIn(path)].filter((pid) => pid !== process.pid);
    if (pids.length === 0) return;
    if (Date.now() > deadline) {
      throw failure(
        "internal",
        `killing the processes of cgroup ${path}: ${pids.join(", ")} are still running ${killWaitMs / 1000} s after SIGKILL; they may be blocked on a device, try again later`,
      );
    }
    for (const pid of pids) {
      try {
        process.kill(pid, "SIGKILL");
      } catch (error) {
        // ESRCH means that the process has already exited.
        if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
      }
    }
    await pause(pollIntervalMs);
  }
}

/** Freezes or thaws all processes in `path` and its descendants. */
export function freezeCgroup(path: string, frozen: boolean): void {
  const files = freezerFiles(path);
  if (files.length === 0) {
    throw failure("failed-precondition", "this host has no cgroup freezer mounted");
  }
  for (const { file, on, off } of files) writeFileSync(file, frozen ? on : off);
}

export interface MemoryFiles {
  readonly limit: string;
  readonly usage: string;
  readonly stat: string;
  /** The entry of `stat` that counts the inactive page cache of the cgroup and its descendants. */
  readonly inactiveKey: string;
}

/** Returns the files of the memory controller for `path`, or null if there is no such controller. */
export function findMemoryFiles(path: string): MemoryFiles | null {
  const candidates = hierarchies().map(({ mountPoint, version }) => ({
    limit: join(mountPoint, path, version === 1 ? "memory.limit_in_bytes" : "memory.max"),
    usage: join(mountPoint, path, version === 1 ? "memory.usage_in_bytes" : "memory.current"),
    stat: join(mountPoint, path, "memory.stat"),
    inactiveKey: version === 1 ? "total_inactive_file" : "inactive_file",
  }));
  return candidates.find(({ limit }) => existsSync(limit)) ?? null;
}

/** Limits the memory of `path`, which then cannot use the host's swap space either. */
export function limitMemory(path: string, bytes: number): void {
  if (!writeExisting(path, { "memory.limit_in_bytes": bytes, "memory.max": bytes })) {
    throw missingController("memory");
  }
  writeExisting(path, { "memory.memsw.limit_in_bytes": bytes, "memory.swap.max": 0 });
}

/** Limits the number of processes and threads in `path`. Null removes the limit. */
export function limitProcesses(path: string, count: number | null): void {
  if (!writeExisting(path, { "pids.max": count ?? "max" }) && count !== null) {
    throw missingController("pids");
  }
}

/** Limits the writes of `path` to the block device `MAJOR:MINOR`. Null removes the limit. */
export function limitWrites(path: string, device: string, bytesPerSecond: number | null): void {
  let isSet = writeExisting(path, { "io.max": `${device} wbps=${bytesPerSecond ?? "max"}` });
  // With v1, the limit of a cgroup does not apply to its descendants.
  for (const { mountPoint } of hierarchies()) {
    for (const directory of listTree(join(mountPoint, path))) {
      const file = join(directory, "blkio.throttle.write_bps_device");
      if (writeIfPresent(file, `${device} ${bytesPerSecond ?? 0}`)) isSet = true;
    }
  }
  if (!isSet && bytesPerSecond !== null) throw missingController("io or blkio");
}

/** Writes the files of `path` that exist in any hierarchy, and returns whether there was one. */
function writeExisting(path: string, values: Readonly<Record<string, string | number>>): boolean {
  return hierarchies()
    .flatMap(({ mountPoint }) =>
      Object.entries(values).map(([name, value]) =>
        writeIfPresent(join(mountPoint, path, name), String(value)),
      ),
    )
    .includes(true);
}

function writeIfPresent(file: string, value: string): boolean {
  try {
    writeFileSync(file, value, { flag: "r+" });
    return true;
  } catch (error) {
    if (["ENOENT", "ENODEV"].includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
}

function missingController(name: string): Error {
  return failure("failed-precondition", `this host has no ${name} cgroup controller mounted`);
}

export function isFrozen(path: string): boolean {
  return freezerFiles(path).some(({ file, on }) => readFileOrDefault(file, "").trim() === on);
}

function freezerFiles(path: string): { file: string; on: string; off: string }[] {
  return hierarchies()
    .map(({ mountPoint, version }) =>
      version === 1
        ? { file: join(mountPoint, path, "freezer.state"), on: "FROZEN", off: "THAWED" }
        : { file: join(mountPoint, path, "cgroup.freeze"), on: "1", off: "0" },
    )
    .filter(({ file }) => existsSync(file));
}

/**
 * Removes `path` and its descendants from every hierarchy, and then any empty parents. Does nothing
 * if it does not exist.
 */
export async function removeCgroup(path: string): Promise<void> {
  const deadline = Date.now() + killWaitMs;
  for (const { mountPoint } of hierarchies()) {
    const rootCgroup = join(mountPoint, path);
    for (const directory of listTree(rootCgroup).reverse()) {
      // A cgroup stays busy for a moment after its last process exits.
      while (!tryRemoveCgroup(directory)) {
        if (Date.now() > deadline) {
          throw failure("internal", `removing cgroup ${directory}: it is still in use`);
        }
        await pause(pollIntervalMs);
      }
    }
    let parent = dirname(path);
    while (parent !== "/" && parent !== ".") {
      if (!tryRemoveCgroup(join(mountPoint, parent), ["EBUSY", "ENOTEMPTY"])) break;
      parent = dirname(parent);
    }
  }
}

/**
 * Removes one cgroup and returns whether it is gone. EBUSY and the errors in `inUseCodes` mean that
 * it is still in use.
 */
function tryRemoveCgroup(directory: string, inUseCodes: readonly string[] = []): boolean {
  try {
    rmdirSync(directory);
    return true;
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (code === "ENOENT") return true;
    if (code === "EBUSY" || inUseCodes.includes(code)) return false;
    throw failure("internal", `removing cgroup ${directory}: ${errorMessage(error)}`, error);
  }
}

/**
 * Returns the directory and all of its descendants, parents first. Returns an empty list if it does
 * not exist.
 */
function listTree(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return [directory, ...childCgroups(directory).flatMap(listTree)];
}

/** Returns the child cgroups of a cgroup, or an empty list if it does not exist. */
function childCgroups(directory: string): string[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true });
    return entries
      .filter((entry) => entry.isDirectory())
      .map((entry) => join(directory, entry.name));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

function enableControllers(directory: string): void {
  const available = readFileOrDefault(join(directory, "cgroup.controllers"), "").split(/\s+/);
  for (const controller of available.filter((name) => name !== "")) {
    try {
      writeFileSync(join(directory, "cgroup.subtree_control"), `+${controller}`);
    } catch (error) {
      // The controller is bound to v1, or the cgroup contains processes. The machine runs without
      // that controller.
      const code = (error as NodeJS.ErrnoException).code ?? "";
      if (!["ENOENT", "EBUSY", "EINVAL", "EOPNOTSUPP"].includes(code)) throw error;
    }
  }
}

function inheritCpuset(directory: string): void {
  for (const file of ["cpuset.cpus", "cpuset.mems"]) {
    const current = readFileOrDefault(join(directory, file), null);
    if (current === null || current.trim() !== "") continue;
    writeFileSync(join(directory, file), readFileOrDefault(join(dirname(directory), file), ""));
  }
}

/** Reads a file. Returns `fallback` if the file or its cgroup does not exist. */
function readFileOrDefault<T>(file: string, fallback: T): string | T {
  try {
    return readFileSync(file, "utf8");
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (["ENOENT", "ENODEV", "EOPNOTSUPP"].includes(code)) return fallback;
    throw error;
  }
}
