/** Makes a move wait for the other tasks of its services, so that a replicated database loses one member at a time. */
import type { InstantMs } from "../../../lib/clock.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { compareCreation } from "../../../model/stored.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { type DeadlineContext, hasElapsed } from "./deadlines.ts";
import { siblingStartMsMax } from "./limits.ts";

/** Returns true while another task of the same services is stopped for a transfer or is still starting. */
export function mustWaitForSiblings(
  tasks: readonly Task[],
  waitingSince: InstantMs,
  context: DeadlineContext & { readonly stoppedServiceIds: ReadonlySet<string> },
): boolean {
  const { view, stoppedServiceIds } = context;
  const ownSlots = new Set(tasks.map(({ serviceId, slot }) => `${serviceId}/${slot}`));
  for (const serviceId of new Set(tasks.map((task) => task.serviceId))) {
    if (stoppedServiceIds.has(serviceId)) return true;
    const all = [...view.table("tasks").by("service", serviceId)];
    const failingSlots = findFailingSlots(all);
    for (const other of all) {
      const isStarting = !isTerminal(other.desired) && other.status.state !== "running";
      if (!isStarting || ownSlots.has(`${serviceId}/${other.slot}`)) continue;
      if (taskVolumes(other, view).length === 0) continue;
      // In a crash loop every task is new, so the wait of the move is limited instead.
      const since = failingSlots.has(other.slot) ? waitingSince : other.meta.createdAt;
      if (!hasElapsed(since, siblingStartMsMax, context)) return true;
    }
  }
  return false;
}

/** Returns the slots whose last task has ended without being told to. */
function findFailingSlots(tasks: readonly Task[]): ReadonlySet<number> {
  const lastEnded = new Map<number, Task>();
  for (const task of tasks.filter(({ desired }) => isTerminal(desired))) {
    const known = lastEnded.get(task.slot);
    if (known === undefined || compareCreation(known, task) < 0) lastEnded.set(task.slot, task);
  }
  const hasFailed = ({ status: { state } }: Task) =>
    state === "failed" || state === "rejected" || state === "complete";
  return new Set([...lastEnded.values()].filter(hasFailed).map(({ slot }) => slot));
}
