/** Pulls the new images of an atomic deployment on the nodes that run its services. */

import { after } from "../../../../lib/clock.ts";
import { isDeepEqual } from "../../../../lib/deep-equal.ts";
import { describeImpossibleConstraint } from "../../../../manager/common/constraints.ts";
import { progressDeadlineMs, unplaceableMsMax } from "../../../../manager/common/limits.ts";
import { nodeName } from "../../../../manager/common/lookup.ts";
import { setDesiredState } from "../../../../manager/common/rows.ts";
import { nodeLossReason, serviceSlots } from "../../../../manager/common/slots.ts";
import { createOneOffTask, listOneOffTasks } from "../../../../manager/one-off/one-off-task.ts";
import { isEligibleForGlobalTask } from "../../../../manager/orchestrator/global-nodes.ts";
import { listImages } from "../../../../model/image-mounts.ts";
import type { Node } from "../../../../model/node.ts";
import { isAvoided } from "../../../../model/node-conditions.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { hasEndedWithNode, type Task, type TaskSpec } from "../../../../model/task.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import type { View } from "../../../../store/types.ts";
import { getPhase } from "../../model/deployment.ts";
import type { AtomicContext, PhaseResult } from "./context.ts";
import { combine } from "./context.ts";

export function pullImages(context: AtomicContext, service: Service): PhaseResult {
  if (service.release == null) return "done";
  const tasks = listOneOffTasks(context.view, service.id, "pull").filter(
    ({ specVersion }) => specVersion === service.specVersion,
  );
  const byNode = new Map(tasks.map((task) => [task.nodeId, task]));
  const nodeIds = listTargets(service, context.view);
  if (nodeIds === "any") return pullOn(context, service, tasks[0], undefined);
  return combine(nodeIds.map((id) => pullOn(context, service, byNode.get(id), id)));
}

export function removePullTasks(
  { view, now, builder }: Pick<AtomicContext, "view" | "now" | "builder">,
  stack: string,
): void {
  for (const { id } of view.table("services").by("stack", stack)) {
    for (const task of listOneOffTasks(view, id, "pull")) {
      builder.add([setDesiredState(task, "remove", now)]);
    }
  }
}

/** Returns the nodes that lack an image, or "any" if the scheduler has yet to choose the service's nodes. */
function listTargets(service: Service, view: View): readonly string[] | "any" {
  const { spec, previousSpec } = service;
  const hasImages = ({ container }: TaskSpec) =>
    isDeepEqual(listImages(container), listImages(spec.task.container));
  const isUsable = (node: Node | undefined): node is Node =>
    node?.state === "ready" &&
    node.spec.availability === "active" &&
    !isAvoided(node) &&
    isEligibleForGlobalTask(node, service);
  const placed = [...serviceSlots(view, service.id).values()]
    .flatMap(({ live, newest }) => (live.length > 0 || isJob(spec) ? live : (newest ?? [])))
    .filter(({ nodeId }) => isUsable(view.table("nodes").get(nodeId ?? "")));
  const isGlobal = spec.mode.kind.startsWith("global");
  const nodeIds = isGlobal
    ? [...view.table("nodes").all()].filter(isUsable).map(({ id }) => id)
    : placed.flatMap(({ nodeId }) => nodeId ?? []);
  const isUnchanged = previousSpec !== null && hasImages(previousSpec.task);
  // A pull that fits on no node ends the deployment before a step has run or a task has stopped.
  if (isUnchanged && placed.length === 0 && !gainsImpossibleConstraint(service, view)) return [];
  if (nodeIds.length === 0) return isGlobal ? [] : "any";
  const supplied = new Set(
    placed.flatMap((task) => (task.runningAt != null && hasImages(task.spec) ? task.nodeId : [])),
  );
  return [...new Set(nodeIds)].filter((id) => !supplied.has(id));
}

function gainsImpossibleConstraint({ spec, previousSpec }: Service, view: View): boolean {
  const { mode, task } = spec;
  return (
    mode.kind === "replicated" &&
    mode.replicas > 0 &&
    !isDeepEqual(task.placement?.constraints, previousSpec?.task.placement?.constraints) &&
    describeImpossibleConstraint(task.placement, view) !== null
  );
}

function pullOn(
  { view, now, random, builder, deployment }: AtomicContext,
  service: Service,
  task: Task | undefined,
  nodeId: string | undefined,
): PhaseResult {
  const { name, task: spec } = service.spec;
  const deadline = after(getPhase(deployment).startedAt, progressDeadlineMs);
  const fail = (clause: string) => {
    const place = task?.nodeId == null ? "" : ` on node ${nodeName(view, task.nodeId)}`;
    const message = `image ${spec.container.image} of service ${name} ${clause}${place}`;
    return { message, serviceName: name, error: task?.status.error ?? undefined };
  };
  if (task?.status.state === "ready") return "done";
  if (deadline <= now) return fail(`was not ready within ${progressDeadlineMs / 60_000} minutes`);
  if (task === undefined) {
    const oneOff = { kind: "pull", deadline, removeAt: deadline } as const;
    const target = nodeId === undefined ? {} : { nodeId };
    builder.add([createOneOffTask(view, service, oneOff, target, now, random).action]);
    return "waiting";
  }
  const { state, reason } = task.status;
  const isRejected = state === "rejected" || (state === "failed" && !hasEndedWithNode(task));
  if (isRejected) return { ...fail("could not be prepared"), code: "pull-failed" };
  if (isTerminal(state) || (nodeId === undefined && nodeLossReason(task, view) !== null)) {
    builder.add([setDesiredState(task, "remove", now)]);
  } else if (reason?.kind === "no-suitable-node") {
    // The new tasks go to other nodes.
    if (nodeId !== undefined) return "done";
    if (after(task.meta.createdAt, unplaceableMsMax) <= now) {
      return {
        message: `service ${name} fits on no node: ${describeImpossibleConstraint(task.spec.placement, view) ?? task.status.error}`,
        code: "no-suitable-node",
        serviceName: name,
      };
    }
  }
  return "waiting";
}
