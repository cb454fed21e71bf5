/** A node that is removed while it is connected stops its writers, but can no longer report that. */
import { after, type InstantMs } from "../../lib/clock.ts";
import type { Task } from "../../model/task.ts";
import { isInFuture, stopGraceMs } from "./slots.ts";

/** The time that a connected node gets to learn of its removal. */
const removalNoticeMs = 3_000;

/** Returns the time until which a removed node may still be stopping the task, or null if that is over. */
export function findStopDeadline(task: Task, now: InstantMs): InstantMs | null {
  const { nodeRemovedAt } = task;
  if (nodeRemovedAt === undefined || isInFuture(nodeRemovedAt, now)) return null;
  const deadline = after(nodeRemovedAt, stopGraceMs(task) + removalNoticeMs);
  return deadline > now ? deadline : null;
}
