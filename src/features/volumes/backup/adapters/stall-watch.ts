/**
 * Detects a program that has stopped working, such as restic after its server has fallen silent. It
 * reads the kernel's counters, because restic reports no progress for most of its work.
 */
import { readFile } from "node:fs/promises";

/** A program is working if it exceeds one of these rates. Its output does not count. */
const bytesPerMsMin = 1;
const cpuShareMin = 0.05;
/** The length of a clock tick in /proc, which is the same on all supported architectures. */
const tickMs = 10;
const samplesPerPeriod = 20;

export interface StallWatch {
  /** The time without work after which the program counts as stalled. */
  readonly stallMs: number;
  /** Called whenever the program has done some work. */
  readonly onActivity: () => void;
}

/** Returns a function that ends the watch. */
export function watchForStall(
  pid: number,
  { stallMs, onActivity }: StallWatch,
  countOutputBytes: () => number,
  onStall: () => void,
): () => void {
  let baseline = { bytes: 0, cpuMs: 0 };
  let idleSamples = 0;
  let isWatching = true;
  const timer = setInterval(async () => {
    // Without the counters, only the leader's limits apply.
    const usage = await readUsage(pid).catch(() => null);
    if (usage === null || !isWatching) return;
    usage.bytes -= countOutputBytes();
    const hasWorked =
      usage.bytes - baseline.bytes >= stallMs * bytesPerMsMin ||
      usage.cpuMs - baseline.cpuMs >= stallMs * cpuShareMin;
    if (hasWorked) {
      baseline = usage;
      idleSamples = 0;
      onActivity();
    } else if (++idleSamples >= samplesPerPeriod) {
      onStall();
    }
  }, stallMs / samplesPerPeriod);
  return () => {
    isWatching = false;
    clearInterval(timer);
  };
}

/** Returns the sum of some counters in /proc/PID/io. */
export async function readIoCounters(pid: number, ...names: readonly string[]): Promise<number> {
  const lines = (await readFile(`/proc/${pid}/io`, "utf8")).split("\n");
  return lines
    .map((line) => line.split(": "))
    .reduce((sum, [name = "", value]) => sum + (names.includes(name) ? Number(value) : 0), 0);
}

async function readUsage(pid: number): Promise<{ bytes: number; cpuMs: number }> {
  // The last counter includes the metadata that is read from a disk.
  const bytes = await readIoCounters(pid, "rchar", "wchar", "read_bytes");
  const stat = await readFile(`/proc/${pid}/stat`, "utf8");
  const [userTicks, systemTicks] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12);
  return { bytes, cpuMs: (Number(userTicks) + Number(systemTicks)) * tickMs };
}
