/**
 * Reads how much memory and how many process IDs are left, on the host and below each cgroup limit
 * that applies to the daemon or its containers. The files are in memory, so they are read
 * synchronously, which also works while a hung disk holds the file threads.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { findCounter, pollKernelFile, readKernelFile } from "../../io/host/kernel-files.ts";
import { cgroupMountPoint } from "../../io/native/cgroup-support.ts";
import type { Supply } from "./assess.ts";

/** Returns the contents of a file, or an empty string if it cannot be read. */
export type ReadText = (path: string) => string;

export interface Hierarchy {
  readonly isV2: boolean;
  /** The daemon's cgroup and its ancestors, and the ancestors of the containers' parent cgroup. */
  readonly outer: readonly string[];
  /** The directory of the containers' parent cgroup. */
  readonly containers: string;
}

export function readText(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // A cgroup exists only while it is used, and not every kernel has every file.
    return "";
  }
}

export class HostSupplies {
  readonly memoryCgroups: Hierarchy | null;
  readonly #pidsCgroups: Hierarchy | null;
  readonly #read: ReadText;

  constructor(cgroupParent: string, read?: ReadText) {
    this.memoryCgroups = findHierarchy("memory", cgroupParent, read ?? readText);
    this.#pidsCgroups = findHierarchy("pids", cgroupParent, read ?? readText);
    this.#read = read ?? createReader([this.memoryCgroups, this.#pidsCgroups]);
  }

  /** Returns the memory that the daemon and its containers can use together. */
  memoryCapacity(): number {
    const limits = (this.memoryCgroups?.outer ?? []).map((path) => this.memoryLimit(path));
    return Math.min(findCounter(this.#read("/proc/meminfo"), "MemTotal:") * 1024, ...limits);
  }

  /** Returns the limit of a memory cgroup, or infinity. */
  memoryLimit(directory: string): number {
    const limit = toLimit(this.#read(this.memoryLimitPath(directory)));
    // Cgroup v1 shows no limit as a number near 2^63.
    return limit > Number.MAX_SAFE_INTEGER ? Number.POSITIVE_INFINITY : limit;
  }

  memoryLimitPath(directory: string): string {
    return join(directory, this.memoryCgroups?.isV2 ? "memory.max" : "memory.limit_in_bytes");
  }

  /** Returns the memory of a cgroup without its page cache, which the kernel can reclaim. */
  memoryInUse(directory: string): number {
    const [file, prefix] = this.memoryCgroups?.isV2
      ? ["memory.current", ""]
      : ["memory.usage_in_bytes", "total_"];
    const stat = this.#read(join(directory, "memory.stat"));
    const reclaimable = ["active_file", "inactive_file", "slab_reclaimable"].map((name) =>
      findCounter(stat, prefix + name),
    );
    const usage = Number(this.#read(join(directory, file)));
    return reclaimable.reduce((rest, bytes) => rest - bytes, usage);
  }

  memory(): Supply | null {
    const info = this.#read("/proc/meminfo");
    const host = {
      total: findCounter(info, "MemTotal:") * 1024,
      free: findCounter(info, "MemAvailable:") * 1024,
    };
    const limited = directories(this.memoryCgroups).flatMap((directory) => {
      const total = this.memoryLimit(directory);
      return total < host.total ? { total, free: total - this.memoryInUse(directory) } : [];
    });
    return scarcest([host, ...limited]);
  }

  freeSwapBytes(): number {
    const host = findCounter(this.#read("/proc/meminfo"), "SwapFree:") * 1024;
    const limited = directories(this.memoryCgroups).map((path) => this.#freeSwapBytesOf(path));
    return Math.max(0, Math.min(host, ...limited));
  }

  #freeSwapBytesOf(directory: string): number {
    const read = (file: string) => this.#read(join(directory, `memory.${file}`));
    if (this.memoryCgroups?.isV2) return toLimit(read("swap.max")) - Number(read("swap.current"));
    // Cgroup v1 limits the sum of memory and swap space.
    const sum = toLimit(read("memsw.limit_in_bytes"));
    if (sum > Number.MAX_SAFE_INTEGER) return Number.POSITIVE_INFINITY;
    const usedBytes = Number(read("memsw.usage_in_bytes")) - Number(read("usage_in_bytes"));
    return sum - this.memoryLimit(directory) - Math.max(0, usedBytes);
  }

  memoryStallPercent(): number {
    return Number(/^full avg10=([\d.]+)/m.exec(this.#read("/proc/pressure/memory"))?.[1] ?? 0);
  }

  /** Returns how many forks have failed in a container because of a limit on processes. */
  countRefusedForks(containerId: string): number {
    if (this.#pidsCgroups === null) return 0;
    return findCounter(
      this.#read(join(this.#pidsCgroups.containers, containerId, "pids.events")),
      "max",
    );
  }

  processIds(): Supply | null {
    const used = Number(/\/(\d+)/.exec(this.#read("/proc/loadavg"))?.[1] ?? 0);
    const total = Math.min(
      ...["pid_max", "threads-max"].map((name) => toLimit(this.#read(`/proc/sys/kernel/${name}`))),
    );
    const limited = directories(this.#pidsCgroups).flatMap((directory) => {
      const max = toLimit(this.#read(join(directory, "pids.max")));
      if (!Number.isFinite(max)) return [];
      return { total: max, free: max - Number(this.#read(join(directory, "pids.current"))) };
    });
    return scarcest([{ total, free: total - used }, ...limited]);
  }
}

/** Keeps the files of /proc and of the existing outer cgroups open. Other cgroups come and go. */
function createReader(hierarchies: readonly (Hierarchy | null)[]): ReadText {
  const lasting = new Set(
    hierarchies
      .flatMap((one) => one?.outer ?? [])
      .filter(existsSync)
      .map((path) => resolve(path)),
  );
  return (path) =>
    path.startsWith("/proc/") || lasting.has(dirname(path))
      ? pollKernelFile(path)
      : readKernelFile(path);
}

function findHierarchy(controller: string, cgroupParent: string, read: ReadText): Hierarchy | null {
  const mount = cgroupMountPoint(controller, read("/proc/self/mountinfo"));
  if (mount === null) return null;
  const own = read("/proc/self/cgroup")
    .split("\n")
    .map((line) => line.split(":"))
    .find(([, names = "?"]) => names.split(",").includes(mount.isV2 ? "" : controller));
  const paths = new Set([...ancestry(own?.[2] ?? "/"), ...ancestry(dirname(cgroupParent))]);
  return {
    isV2: mount.isV2,
    outer: [...paths].map((path) => join(mount.point, path)),
    containers: join(mount.point, cgroupParent),
  };
}

function ancestry(path: string): readonly string[] {
  return dirname(path) === path ? [path] : [path, ...ancestry(dirname(path))];
}

function directories(hierarchy: Hierarchy | null): readonly string[] {
  return hierarchy === null ? [] : [...hierarchy.outer, hierarchy.containers];
}

function scarcest(supplies: readonly Supply[]): Supply | null {
  const [first] = supplies
    .filter(({ total }) => Number.isFinite(total))
    .sort((a, b) => a.free - b.free);
  if (first === undefined) return null;
  // A limit can be lowered below the current use.
  return first.free < 0 ? { total: first.total - first.free, free: 0 } : first;
}

function toLimit(text: string): number {
  return /^\d/.test(text) ? Number(text) : Number.POSITIVE_INFINITY;
}
