/** How busy this machine is, as its kernel counts. */
import { statfs } from "node:fs/promises";
import { availableParallelism, cpus, freemem, loadavg, totalmem } from "node:os";
import type { Clock } from "../../lib/clock.ts";
import type { NodeLoad } from "../../model/node.ts";

/** Between two answers of a load meter. */
const meterSeconds = 3;

export interface HostLoad {
  /** Processor time since the machine's start, without idle time. */
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  /** Memory that programs could still have. */
  readonly memoryAvailableBytes: number;
  readonly load1: number;
}

export function hostLoad(): HostLoad {
  let busyMs = 0;
  for (const { times } of cpus()) busyMs += times.user + times.nice + times.sys + times.irq;
  return {
    cpuSeconds: busyMs / 1000,
    memoryBytes: totalmem(),
    memoryAvailableBytes: freemem(),
    load1: loadavg()[0] ?? 0,
  };
}

/** A function that tells the load since its last answer; null until some time has passed. */
export function createLoadMeter(clock: Pick<Clock, "now">): () => NodeLoad | null {
  let before = { at: clock.now(), cpuSeconds: hostLoad().cpuSeconds };
  return () => {
    const now = clock.now();
    const seconds = (now - before.at) / 1000;
    if (seconds >= 0 && seconds < meterSeconds) return null;
    const { cpuSeconds, memoryBytes, memoryAvailableBytes } = hostLoad();
    const busy = (cpuSeconds - before.cpuSeconds) / Math.max(seconds, 1) / availableParallelism();
    before = { at: now, cpuSeconds };
    return { cpuShare: share(busy), memoryShare: share(1 - memoryAvailableBytes / memoryBytes) };
  };
}

/** In hundredths, so that small changes are none. */
function share(value: number): number {
  return Math.round(Math.min(1, Math.max(0, value)) * 100) / 100;
}

/** Size and free bytes of the file system that has `path`. */
export async function diskRoom(
  path: string,
): Promise<{ readonly sizeBytes: number; readonly availableBytes: number }> {
  const { bsize, blocks, bavail } = await statfs(path);
  return { sizeBytes: bsize * blocks, availableBytes: bsize * bavail };
}
