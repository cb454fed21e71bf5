/** Decides which tasks the kernel kills first when memory runs out, and explains such a kill. */
import { servicePriority } from "../model/placement-labels.ts";
import type { ExitCause } from "../model/task-reason.ts";
import type { AssignedTask } from "../wire/session.ts";

/** A reservation never outweighs a priority. */
const reservationBonusMax = 90;

/**
 * Returns the task's `oom_score_adj`, in thousandths of the node's memory. Priorities of 1, 10, 100
 * and 1000 give -100 to -400, which stays above the daemon's -500.
 */
export function oomScore(
  { spec, serviceLabels }: Pick<AssignedTask, "spec" | "serviceLabels">,
  memoryBytes: number,
): number {
  if (spec.container.oomScoreAdj !== 0) return spec.container.oomScoreAdj;
  const priority = servicePriority(serviceLabels);
  const rank = priority === 0 ? 0 : Math.sign(priority) * (1 + Math.log10(Math.abs(priority)));
  const reserved = (1_000 * (spec.reservations?.memoryBytes ?? 0)) / memoryBytes;
  return 0 - Math.round(100 * rank) - Math.min(reservationBonusMax, Math.floor(reserved));
}

/** `isAtLimit` is absent if the container's monitor is of an earlier release. */
export function classifyOomKill(
  { spec }: Pick<AssignedTask, "spec">,
  isAtLimit: boolean | undefined,
): ExitCause {
  const limitBytes = spec.limits?.memoryBytes ?? 0;
  if (limitBytes === 0 || isAtLimit === false) return { kind: "node-out-of-memory" };
  return isAtLimit ? { kind: "task-out-of-memory", limitBytes } : { kind: "out-of-memory" };
}
