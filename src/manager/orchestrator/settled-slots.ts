/**
 * Decides whether a slot is settled. The orchestrator has nothing to do in such a slot, unless an
 * update replaces its task, and a verdict only counts it. A rule that acts on a running task must
 * also keep its slot from being settled here, which census.test.ts checks.
 */

import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import { isShuttingDown } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { mountedVolumes } from "../../model/volume-declarations.ts";
import type { View } from "../../store/types.ts";
import { isDirty } from "../common/dirty.ts";
import { recentFailureMs } from "../common/limits.ts";
import type { Slot } from "../common/slots.ts";
import { isEligibleForGlobalTask } from "./global-nodes.ts";
import { endedAt } from "./restart.ts";
import { activeUpdateConfig, isInProgress, monitorEnd, slotProgress } from "./update.ts";

/**
 * An `outdated` slot waits for an update. The update in progress has replaced the task of an
 * `updated` slot, and of a `revived` one, whose earlier task had not run. All others are `current`.
 */
export type SettledKind = "current" | "outdated" | "updated" | "revived";

export interface Settlement {
  readonly kind: SettledKind;
  /** The slot is settled from this time, when its failures are old and its monitoring has ended. */
  readonly at: InstantMs;
}

/** The result depends only on the slot's rows, its task's node, the service and the ingress network. */
export function findSettlement(
  slot: Slot,
  service: Service,
  view: View,
  now: InstantMs,
): Settlement | null {
  const [task] = slot.live;
  if (task === undefined || slot.live.length > 1 || !isUndisturbed(task, service, view))
    return null;
  let at = 0 as InstantMs;
  for (const other of slot.tasks) {
    const { state } = other.status;
    if (other.isCanary === true || (other !== task && !isTerminal(state))) return null;
    if (state === "failed" || state === "rejected" || state === "complete")
      at = laterInstant(at, after(endedAt(other), recentFailureMs));
    for (const failure of other.pastFailures ?? [])
      at = laterInstant(at, after(failure.at, recentFailureMs));
  }
  const isOutdated = isDirty(task, service, view);
  if (!isOutdated && !isInProgress(service.updateStatus)) return { kind: "current", at };
  const config = activeUpdateConfig(service);
  const { tried, settledAt, failed, ranBefore } = slotProgress({ service, now }, slot, config);
  if (!tried) return { kind: isOutdated ? "outdated" : "current", at };
  if (isOutdated || settledAt === null || failed !== null) return null;
  return {
    kind: ranBefore ? "updated" : "revived",
    at: laterInstant(at, monitorEnd(settledAt, config)),
  };
}

/** Returns true if the task runs, is ready, and has no reason to leave its node. */
function isUndisturbed(task: Task, service: Service, view: View): boolean {
  const { desired, status, spec } = task;
  if (desired !== "running" || status.state !== "running" || status.isUnready === true)
    return false;
  if (task.isEvicted === true || task.volumes !== undefined) return false;
  // Any named volume can become a managed one, whose row then decides about the task.
  if (spec.container.mounts.length > 0 && mountedVolumes(spec.container, task).length > 0)
    return false;
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (node === undefined || node.state === "down" || isShuttingDown(node)) return false;
  if (service.spec.mode.kind !== "global") return node.spec.availability !== "drain";
  return node.spec.availability === "active" && isEligibleForGlobalTask(node, service);
}
