/** Describes what a deployment would change, from a rehearsal on a copy of the store. */
import { failure } from "../../lib/errors.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import { parseConstraints } from "../../model/constraint.ts";
import { labelWarnings } from "../../model/label-warnings.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import { isEquivalentSpec, normalizeSpec } from "../../model/spec-comparison.ts";
import type {
  FieldChangeJson,
  ObjectPlanJson,
  PlanJson,
  PlannedTaskJson,
  PlanWarningJson,
  ServicePlanJson,
} from "../../model/stack-plan.ts";
import { formatSlot, type Task } from "../../model/task.ts";
import { constraintWarnings } from "../../scheduler/constraint-warnings.ts";
import type { View } from "../../store/types.ts";
import { redactText } from "../access/redact.ts";
import { serviceLabelWarnings } from "../label-warnings.ts";
import { findHold } from "../placement/holds.ts";
import { nodeName } from "../volumes/lookup.ts";
import { planVolumePlacement } from "../volumes/placement.ts";
import { labelChangeWarnings } from "../volumes/protection-warnings.ts";
import { writerWarnings } from "../volumes/writer-warnings.ts";
import { type DeploymentStep, listFileChanges, type StepContext } from "./deployment-steps.ts";
import {
  findAbandonedData,
  findIgnoredNetworkChanges,
  findMovedTag,
  findReplacedVolumes,
  findUndoneScaling,
} from "./plan-warnings.ts";
import { type RehearsedStep, rehearseSteps, ScratchStore } from "./rehearsal.ts";
import { archiveSpec } from "./service-revisions.ts";
import {
  findSlotChanges,
  rehearsedTasksMax,
  rehearsePlacement,
  type ServiceChange,
  type SlotChange,
} from "./task-changes.ts";

/** The maximum number of tasks that one plan creates, replaces or removes. */
export const plannedTasksMax = 200_000;

export interface PlanContext extends StepContext {
  /** Compares two normalized specs. `before` is null for a new service. */
  readonly listChanges: (before: ServiceSpec | null, after: ServiceSpec) => FieldChangeJson[];
}

interface Rehearsal {
  readonly before: View;
  readonly after: View;
  readonly newTaskIds: ReadonlyMap<SlotChange, string>;
  readonly context: PlanContext;
  /** True if the steps come from a stack, whose number of replicas overrides the current one. */
  readonly isStack: boolean;
}

export function* computePlan(
  view: View,
  steps: readonly DeploymentStep[],
  context: PlanContext,
): Steps<Omit<PlanJson, "Token">> {
  const scratch = yield* ScratchStore.copy(view, context.now, true);
  const rehearsed = yield* rehearseSteps(scratch, steps, context);
  const changes: ServiceChange[] = [];
  let taskCount = 0;
  for (const id of listServiceIds(rehearsed)) {
    const before = view.table("services").get(id) ?? null;
    const after = scratch.view().table("services").get(id) ?? null;
    const slots = affectsTasks(before, after)
      ? yield* findSlotChanges(scratch.view(), before, after)
      : [];
    taskCount += slots.length;
    if (taskCount > plannedTasksMax) {
      throw failure("invalid", `cannot plan changes to more than ${plannedTasksMax} tasks`);
    }
    changes.push({ before, after, slots });
    yield;
  }
  const newTaskIds = yield* rehearsePlacement(scratch, changes, context.random, context.now);
  const after = scratch.view();
  const rehearsal = { before: view, after, newTaskIds, context, isStack: context.stack !== null };
  const services: ServicePlanJson[] = [];
  for (const change of changes) {
    services.push(yield* describeService(change, rehearsal));
    yield;
  }
  const objects = rehearsed.flatMap((step) => describeObject(view, step));
  return {
    HasChanges: [...services, ...objects].some(({ Action }) => Action !== "none"),
    Fits: services.every(({ Unschedulable }) => Unschedulable.length === 0),
    Services: services.sort((a, b) => (a.Name < b.Name ? -1 : 1)),
    Objects: objects,
    Warnings: [
      ...(yield* collectWarnings(view, rehearsed)),
      ...(newTaskIds.size < rehearsedTasksMax
        ? []
        : [`only the placement of the first ${rehearsedTasksMax} new tasks was checked`]),
    ],
  };
}

/** Returns the warnings about settings that have no effect. */
export function* collectWarnings(view: View, steps: readonly RehearsedStep[]): Steps<string[]> {
  const warnings: string[] = [];
  for (const { step, id } of steps) {
    const add = (texts: readonly string[]) =>
      warnings.push(...texts.map((text) => `${step.kind} ${step.name}: ${text}`));
    if (step.kind === "service") {
      add(serviceLabelWarnings(view, step.spec));
      add(constraintWarnings(parseConstraints(step.spec.task.placement?.constraints ?? [])));
    } else if (step.kind !== "remove-service") add(labelWarnings(step.kind, step.spec.labels));
    const network = step.kind === "network" ? view.table("networks").get(id) : undefined;
    if (network !== undefined && step.kind === "network") {
      warnings.push(...findIgnoredNetworkChanges(network.spec, step.spec));
    }
    yield;
  }
  return warnings;
}

/** Returns the services of the steps, and those that the renewal of a secret or config updates. */
function listServiceIds(steps: readonly RehearsedStep[]): ReadonlySet<string> {
  return new Set(
    steps.flatMap(({ step, id, group }) => {
      if (step.kind === "service" || step.kind === "remove-service") return id === "" ? [] : [id];
      return group.flatMap((action) =>
        action.table === "services" && action.kind === "put" ? [action.row.id] : [],
      );
    }),
  );
}

/** An update that is already in progress continues with or without the deployment. */
function affectsTasks(before: Service | null, after: Service | null): boolean {
  if (before === null || after === null || !isEquivalentSpec(before.spec, after.spec)) return true;
  if (before.specVersion === after.specVersion || isJob(after.spec)) return false;
  return before.updateStatus?.state !== "updating";
}

function* describeService(change: ServiceChange, rehearsal: Rehearsal): Steps<ServicePlanJson> {
  const { before, after, slots } = change;
  const { context, isStack } = rehearsal;
  const name = (after ?? before)?.spec.name ?? "";
  const comparable = (view: View, { spec }: Service) => normalizeSpec(archiveSpec(view, spec));
  const isSame = before !== null && after !== null && isEquivalentSpec(before.spec, after.spec);
  const warnings: PlanWarningJson[] = [];
  if (after !== null) {
    const messages = [
      ...writerWarnings(after.spec, rehearsal.before, rehearsal.after),
      ...labelChangeWarnings(after.spec, rehearsal.before, rehearsal.after),
    ];
    for (const Message of messages) warnings.push({ Kind: "data", Message });
  }
  if (before !== null && after !== null) {
    warnings.push(
      ...findMovedTag(before, after),
      ...findReplacedVolumes(rehearsal.before, before, after),
    );
    if (isStack) warnings.push(...findUndoneScaling(rehearsal.before, before, after));
    if (before.job?.iteration !== after.job?.iteration) {
      const Message = "the job runs again, and any run that is in progress is stopped";
      warnings.push({ Kind: "job", Message });
    }
  }
  const tasks: PlannedTaskJson[] = [];
  const unschedulable = new Map<string, number>();
  yield* eachInSteps(slots, (slot) => {
    const successor = rehearsal.after.table("tasks").get(rehearsal.newTaskIds.get(slot) ?? "");
    const isPending = successor?.status.state === "pending";
    const newNodeId = isPending ? null : (successor?.nodeId ?? null);
    tasks.push(...describeSlot(slot, after, newNodeId, rehearsal.before));
    for (const task of slot.stopped) {
      warnings.push(...findAbandonedData(rehearsal.before, rehearsal.after, task, successor));
    }
    if (!isPending || successor.status.error === null) return;
    const { error } = successor.status;
    const reason = context.user === null ? error : redactText(error, context.user, rehearsal.after);
    if (!isHeld(successor, rehearsal.after)) {
      unschedulable.set(reason, (unschedulable.get(reason) ?? 0) + 1);
    } else warnings.push({ Kind: "other", Message: `a new task would wait: ${reason}` });
  });
  const replacesTasks = tasks.some(({ Action }) => Action === "replace");
  if (replacesTasks && after?.updateStatus === null && readCanaryPolicy(after.spec) !== null) {
    const Message =
      "the update starts additional canary tasks first, and replaces these tasks only after the promotion; the room for the canaries is not checked";
    warnings.push({ Kind: "other", Message });
  }
  const updateAction = isSame && tasks.length === 0 ? "none" : "update";
  return {
    Name: name,
    Action: before === null ? "create" : after === null ? "remove" : updateAction,
    Changes:
      after === null || isSame
        ? []
        : context.listChanges(
            before && comparable(rehearsal.before, before),
            comparable(rehearsal.after, after),
          ),
    Tasks: tasks,
    Unschedulable: [...unschedulable].map(([Reason, Tasks]) => ({ Tasks, Reason })),
    Warnings: [...new Map(warnings.map((warning) => [warning.Message, warning])).values()],
  };
}

/** Returns whether a pending task waits for a node or a volume, and not for room. */
function isHeld(task: Task, view: View): boolean {
  return planVolumePlacement(task, view)?.kind === "wait" || findHold(task, view)?.kind === "wait";
}

function describeSlot(
  { stopped, target }: SlotChange,
  service: Service | null,
  newNodeId: string | null,
  view: View,
): readonly PlannedTaskJson[] {
  const NewNode = newNodeId === null ? null : nodeName(view, newNodeId);
  if (stopped.length === 0 && target !== null && service !== null) {
    const slot = formatSlot({ ...target, ...(service.job && { jobIteration: 0 }) });
    const Name = `${service.spec.name}.${slot}`;
    return [{ Action: "create", ID: null, Name, Node: null, NewNode }];
  }
  return stopped.map((task) => ({
    Action: target === null ? "remove" : "replace",
    ID: task.id,
    Name: `${task.serviceName}.${formatSlot(task)}`,
    Node: task.nodeId === null ? null : nodeName(view, task.nodeId),
    NewNode,
  }));
}

function describeObject(view: View, { step, id, action }: RehearsedStep): ObjectPlanJson[] {
  if (step.kind === "service" || step.kind === "remove-service") return [];
  const object = { Kind: step.kind, Name: step.name, Action: action };
  if (step.kind === "network") return [{ ...object, Changes: [] }];
  const existing = view.table(`${step.kind}s`).get(id);
  return [{ ...object, Changes: existing ? listFileChanges(existing.spec, step.spec) : [] }];
}
