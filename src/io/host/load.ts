/** Measures the host's CPU, memory and disk usage. */
import type { StatsFs } from "node:fs";
import { statfs } from "node:fs/promises";
import { availableParallelism, freemem, loadavg, totalmem } from "node:os";
import type { Clock } from "../../lib/clock.ts";
import type { NodeLoad } from "../../model/node.ts";
import { readKernelFile } from "./kernel-files.ts";

/** The unit of /proc/stat on all supported architectures. */
const ticksPerSecond = 100;
/** The minimum time between two readings of a load meter. */
const meterIntervalSeconds = 3;

export interface HostLoad {
  /** The non-idle CPU time since boot. */
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  /** The memory that is still available to processes. */
  readonly memoryAvailableBytes: number;
  readonly load1: number;
}

export function hostLoad(): HostLoad {
  // Unlike this, `os.cpus` also reads /proc/cpuinfo and the frequency of each CPU.
  const [, user = 0, nice = 0, system = 0, _idle, _waiting, interrupts = 0] = readKernelFile(
    "/proc/stat",
  )
    .split(/\s+/, 7)
    .map(Number);
  return {
    cpuSeconds: (user + nice + system + interrupts) / ticksPerSecond,
    memoryBytes: totalmem(),
    memoryAvailableBytes: freemem(),
    load1: loadavg()[0] ?? 0,
  };
}

/**
 * Creates a function that returns the load since its previous reading. That function returns null
 * until `meterIntervalSeconds` have passed.
 */
export function createLoadMeter(clock: Pick<Clock, "now">): () => NodeLoad | null {
  let previous = { at: clock.now(), cpuSeconds: hostLoad().cpuSeconds };
  return () => {
    const now = clock.now();
    const seconds = (now - previous.at) / 1000;
    if (seconds >= 0 && seconds < meterIntervalSeconds) return null;
    const { cpuSeconds, memoryBytes, memoryAvailableBytes } = hostLoad();
    const busyFraction =
      (cpuSeconds - previous.cpuSeconds) / Math.max(seconds, 1) / availableParallelism();
    previous = { at: now, cpuSeconds };
    return {
      cpuShare: roundFraction(busyFraction),
      memoryShare: roundFraction(1 - memoryAvailableBytes / memoryBytes),
    };
  };
}

/**
 * Clamps a fraction to the range 0 to 1 and rounds it to hundredths, so that small fluctuations do
 * not count as changes.
 */
function roundFraction(value: number): number {
  return Math.round(Math.min(1, Math.max(0, value)) * 100) / 100;
}

const readingsInFlight = new Map<string, Promise<StatsFs>>();

/** Like `statfs`, but polls of the same path that coincide share one call in the file threads. */
export function pollFileSystem(path: string): Promise<StatsFs> {
  const reading =
    readingsInFlight.get(path) ?? statfs(path).finally(() => readingsInFlight.delete(path));
  readingsInFlight.set(path, reading);
  return reading;
}

/** Returns the size and available space of the file system that contains `path`. */
export async function diskSpace(
  path: string,
): Promise<{ readonly sizeBytes: number; readonly availableBytes: number }> {
  const { bsize, blocks, bavail } = await statfs(path);
  return { sizeBytes: bsize * blocks, availableBytes: bsize * bavail };
}
