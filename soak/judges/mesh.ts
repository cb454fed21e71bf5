/** Judges what tasks notice when a path of the mesh fails. */
import { BrokenPromise, pathRecoveryMs } from "../promises.ts";
import { isJob, type SwarmState } from "../state.ts";

export const pingIntervalMs = 200;
export const pingCount = 75;

/** `output` is that of BusyBox's ping, which has sent `pingCount` requests. */
export function checkPings(output: string): void {
  const answered = [...output.matchAll(/bytes from .* seq=(\d+)/g)].map(([, seq]) => Number(seq));
  const marks = [-1, ...answered.sort((a, b) => a - b), pingCount];
  const lost = marks.slice(1).map((mark, index) => mark - (marks[index] ?? 0) - 1);
  const outageMs = Math.max(...lost) * pingIntervalMs;
  if (outageMs <= pathRecoveryMs) return;
  const details = `No ping was answered for ${outageMs} ms.\n${output}`;
  throw new BrokenPromise("paths", "traffic does not resume in time after a path failed", details);
}

/** Jobs and automatic rebalancing end tasks at any time, so their services are not judged. */
export function checkTasksKept(before: SwarmState, after: SwarmState): void {
  for (const service of before.services) {
    if (isJob(service) || service.Spec.Labels?.["shoal.rebalance"] === "auto") continue;
    const kept = new Set(after.runningTasks(service).map(({ ID }) => ID));
    if (before.runningTasks(service).every(({ ID }) => kept.has(ID))) continue;
    throw new BrokenPromise("paths", "a failed path restarted a task", after.describe(service));
  }
}
