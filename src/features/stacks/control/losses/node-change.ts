/** Finds the services that a change of nodes leaves without a place, or takes away from their data. */

import type { InstantMs } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import { eachInSteps, type Steps } from "../../../../lib/steps.ts";
import { meetsConstraints } from "../../../../manager/common/constraints.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { findSuccessors, slotId } from "../../../../manager/rehearsal/outcomes.ts";
import { type Rehearsal, rehearse } from "../../../../manager/rehearsal/rehearse.ts";
import type { Node, NodeSpec } from "../../../../model/node.ts";
import { scheduleLabel } from "../../../../model/schedule.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { canSleep } from "../../../../model/sleep.ts";
import type { Task } from "../../../../model/task.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { View } from "../../../../store/types.ts";
import { type LossJson, type ReviewJson, withService } from "../../model/loss.ts";
import { findAbandonedData } from "../plan-warnings.ts";
import { createLoss } from "./change.ts";

/** The new specs, by the ID of their node. */
export type NodeChanges = ReadonlyMap<string, NodeSpec>;

/** Reports the services whose constraints no node meets afterward, also those that have no task now. */
export function* findUnmetConstraints(view: View, changes: NodeChanges): Steps<LossJson[]> {
  const changed = [...changes.keys()].flatMap((id) => view.table("nodes").get(id) ?? []);
  const nodes = [...view.table("nodes").all()].map((node) => applyChange(node, changes));
  const losses: LossJson[] = [];
  yield* eachInSteps(view.table("services").all(), (service) => {
    const { name, task } = service.spec;
    const meets = (node: Node) => meetsConstraints(task.placement, node);
    if (!changed.some(meets) || nodes.some(meets) || !needsPlace(service)) return;
    const constraints = task.placement?.constraints.join(", ");
    const message = `no node would meet its constraints (${constraints}), so it could not run`;
    const remedy =
      "first give another node that role or label, or change the service's constraints";
    losses.push(createLoss("placement", name, "", message, remedy));
  });
  return losses;
}

/** Reports the running tasks that would stop and find no other node. Throws if there are too many. */
export function* predictNodeChange(
  view: View,
  changes: NodeChanges,
  options: { readonly now: InstantMs; readonly random: Random },
): Steps<ReviewJson> {
  const write = (rows: View) =>
    [...changes].flatMap(([id, spec]) => {
      const node = rows.table("nodes").get(id);
      return node === undefined ? [] : updateRow("nodes", node, { spec, role: spec.role });
    });
  const rehearsal = yield* rehearse(view, [write], options);
  const successors = yield* findSuccessors(rehearsal);
  const [Warnings, Losses]: [string[], LossJson[]] = [[], []];
  const stranded = new Map<string, { readonly task: Task; readonly reason: string | null }>();
  for (const id of changes.keys()) {
    yield* eachInSteps(view.table("tasks").by("node", id), (task) => {
      const isStopped = isRunning(task) && !isLive(rehearsal.changed.get(task.id) ?? task);
      if (!isStopped || task.serviceId === "" || task.jobIteration !== undefined) return;
      const successor = successors.get(slotId(task));
      if (successor === undefined || !isRunning(successor)) {
        stranded.set(task.serviceId, { task, reason: successor?.status.error ?? null });
        return;
      }
      for (const found of findAbandonedData(view, rehearsal.view, task, successor)) {
        if ("ID" in found) Losses.push(found);
      }
    });
  }
  for (const { task, reason } of stranded.values()) {
    const { serviceName: name, slot } = task;
    const cause = reason === null ? "" : `: ${reason}`;
    if (!hasRunningTask(rehearsal, task.serviceId)) {
      const message = `its tasks would stop, and no other node could run them${cause}`;
      const remedy = `first make room for it on another node; "shoal service explain ${name}" shows what it needs`;
      Losses.push(createLoss("placement", name, "", message, remedy));
    } else if (slot > 0) Warnings.push(withService(name, `not all of its tasks would fit${cause}`));
    yield;
  }
  return { Warnings, Losses };
}

/** Constraints refer to the role that the node has once it has taken up the one in its spec. */
function applyChange(node: Node, changes: NodeChanges): Node {
  const spec = changes.get(node.id) ?? node.spec;
  return { ...node, spec, role: spec.role };
}

function needsPlace({ spec }: Service): boolean {
  if (isJob(spec)) return scheduleLabel in spec.labels;
  return spec.mode.kind !== "replicated" || spec.mode.replicas > 0 || canSleep(spec.labels);
}

function isRunning(task: Task): boolean {
  return isLive(task) && task.status.state === "running";
}

function hasRunningTask({ view }: Rehearsal, serviceId: string): boolean {
  return [...view.table("tasks").by("service", serviceId)].some(isRunning);
}
