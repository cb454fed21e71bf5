/** Finds the tasks that a deployment changes, by comparing the current rows with a rehearsal. */

import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { describeImpossibleConstraint } from "../../../manager/common/constraints.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { isUnfinishedMigration } from "../../../manager/common/migrations.ts";
import { groupBySlot, isLive, type Slot } from "../../../manager/common/slots.ts";
import { findOpenErrors } from "../../../manager/common/update-errors.ts";
import { isFinished } from "../../../manager/orchestrator/restart.ts";
import { findHold } from "../../../manager/placement/holds.ts";
import {
  assignedNodeId,
  findSuccessors,
  slotId,
  slotName,
} from "../../../manager/rehearsal/outcomes.ts";
import type { Rehearsal } from "../../../manager/rehearsal/rehearse.ts";
import { describeShortening } from "../../../manager/rehearsal/shorten.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { slotKey, type Task } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import { planVolumePlacement } from "../../volumes/control/placement.ts";
import type { LossJson } from "../model/loss.ts";
import type { PlannedTaskJson, ServicePlanJson } from "../model/stack-plan.ts";
import { findAbandonedData } from "./plan-warnings.ts";

/** A warning names at most this many nodes. */
const namedNodesMax = 5;

export interface TaskChanges extends Pick<ServicePlanJson, "Tasks" | "Unschedulable" | "Warnings"> {
  readonly losses: readonly LossJson[];
}
export const noTaskChanges: TaskChanges = {
  Tasks: [],
  Unschedulable: [],
  Warnings: [],
  losses: [],
};

/** The change to one slot. `stopped` is empty for a new slot, and a removed one has no successor. */
interface SlotChange {
  readonly stopped: readonly Task[];
  readonly successor: Task | undefined;
}

/** Returns a function that describes the changes to the tasks of the service with a name. */
export function* compareTasks(
  before: View,
  rehearsal: Rehearsal,
): Steps<(name: string) => Steps<TaskChanges>> {
  const successors = yield* findSuccessors(rehearsal);
  const createdByService = new Map<string, Task[]>();
  yield* eachInSteps(rehearsal.created.values(), (task) => {
    if (task.oneOff !== undefined) return;
    const tasks = createdByService.get(task.serviceId) ?? [];
    createdByService.set(task.serviceId, tasks);
    tasks.push(task);
  });
  return function* (name) {
    const [old] = before.table("services").by("name", name.toLowerCase());
    const [service] = rehearsal.view.table("services").by("name", name.toLowerCase());
    const created = (service && createdByService.get(service.id)) ?? [];
    const slots = yield* groupBySlot(old ? before.table("tasks").by("service", old.id) : []);
    const kept = created.filter((task) => successors.get(slotId(task)) === task);
    const changes = yield* findSlotChanges(slots, kept, service, rehearsal);
    const Tasks: PlannedTaskJson[] = [];
    const Warnings: TaskChanges["Warnings"][number][] = [];
    const losses: LossJson[] = [];
    yield* eachInSteps(changes, (change) => {
      Tasks.push(...describeSlot(change, before));
      for (const task of change.stopped) {
        for (const found of findAbandonedData(before, rehearsal.view, task, change.successor)) {
          if ("ID" in found) losses.push(found);
          else Warnings.push(found);
        }
      }
    });
    if (service === undefined) return { Tasks, Unschedulable: [], Warnings, losses };
    const { Unschedulable, waits } = yield* describePendingTasks(service, created, rehearsal);
    for (const Message of waits) Warnings.push({ Kind: "other", Message });
    const constraint =
      Unschedulable.length > 0 &&
      describeImpossibleConstraint(service.spec.task.placement, rehearsal.view);
    if (constraint) Warnings.push({ Kind: "other", Message: constraint });
    const stall = describeStall(service, rehearsal);
    if (stall !== null) Warnings.push({ Kind: "other", Message: stall, IsStalled: true });
    for (const Message of describeUpdate(old, service, created, rehearsal)) {
      Warnings.push({ Kind: "other", Message, IsRoutine: true });
    }
    return { Tasks, Unschedulable, Warnings, losses };
  };
}

function* findSlotChanges(
  slots: ReadonlyMap<string, Slot>,
  successors: readonly Task[],
  service: Service | undefined,
  { changed }: Rehearsal,
): Steps<readonly SlotChange[]> {
  const added = new Map(successors.map((task) => [slotKey(task), task]));
  const replaced: SlotChange[] = [];
  const removed: Task[] = [];
  const isStopped = (task: Task) => {
    const last = changed.get(task.id) ?? task;
    const hasFinished = isUnfinishedMigration(task) && last.status.state === "complete";
    return !isLive(last) && !hasFinished;
  };
  // The tasks of a job's new run do not replace those of the previous run.
  const isReplaceable = service !== undefined && !isJob(service.spec);
  yield* eachInSteps(slots.values(), (slot) => {
    const successor = isReplaceable ? added.get(slot.key) : undefined;
    const stopped = isFinished(slot) && slot.newest !== null ? [slot.newest] : slot.live;
    if (successor !== undefined && stopped.length > 0) {
      replaced.push({ stopped, successor });
      added.delete(slot.key);
    } else removed.push(...slot.live.filter(isStopped));
  });
  const newTasks = [...added.values()].sort(compareSlots);
  const removals = removed.sort(compareSlots).map((task): SlotChange => {
    // After a blue-green update, the former canaries take the place of the old tasks.
    const isSwitched = task.isCanary !== true && newTasks[0]?.isCanary === false;
    return { stopped: [task], successor: isSwitched ? newTasks.shift() : undefined };
  });
  return [
    ...replaced.sort((a, b) => compareSlots(a.stopped[0] as Task, b.stopped[0] as Task)),
    ...removals,
    ...newTasks.map((successor) => ({ stopped: [], successor })),
  ];
}

function compareSlots(a: Task, b: Task): number {
  return a.slot - b.slot || ((a.nodeId ?? "") < (b.nodeId ?? "") ? -1 : 1);
}

function describeSlot({ stopped, successor }: SlotChange, view: View): readonly PlannedTaskJson[] {
  const nodeId = assignedNodeId(successor);
  const NewNode = nodeId === null ? null : nodeName(view, nodeId);
  if (stopped.length === 0 && successor !== undefined) {
    return [{ Action: "create", ID: null, Name: slotName(successor), Node: null, NewNode }];
  }
  return stopped.map((task) => ({
    Action: successor === undefined ? "remove" : "replace",
    ID: task.id,
    Name: slotName(task),
    Node: task.nodeId === null ? null : nodeName(view, task.nodeId),
    NewNode,
  }));
}

/** Counts the new tasks that stay pending, and those that made the update fail because they did. */
function* describePendingTasks(
  service: Service,
  created: readonly Task[],
  { view, waitReasons, undone }: Rehearsal,
): Steps<Pick<TaskChanges, "Unschedulable"> & { readonly waits: ReadonlySet<string> }> {
  const isUndone = undone.has(service.id);
  const reasonsBySlot = new Map<string, string>();
  const waits = new Set<string>();
  yield* eachInSteps(created, (task) => {
    const reason = waitReasons.get(task.id);
    if (reason === undefined || !(isLive(task) || isUndone)) return;
    if (isLive(task) && isHeld(task, view)) waits.add(`a new task would wait: ${reason}`);
    else reasonsBySlot.set(slotKey(task), reason);
  });
  const counts = new Map<string, number>();
  for (const reason of reasonsBySlot.values()) counts.set(reason, (counts.get(reason) ?? 0) + 1);
  return { Unschedulable: [...counts].map(([Reason, Tasks]) => ({ Tasks, Reason })), waits };
}

/** Returns whether a pending task waits for a node or a volume, and not for room. */
function isHeld(task: Task, view: View): boolean {
  return planVolumePlacement(task, view)?.kind === "wait" || findHold(task, view)?.kind === "wait";
}

/** Returns why the update would not complete by itself, or null. */
function describeStall(service: Service, { undone }: Rehearsal): string | null {
  const state = service.updateStatus?.state;
  if (undone.has(service.id)) {
    return "the update would be rolled back, because a new task does not start";
  }
  if (state === "paused" && findOpenErrors(service) !== undefined) {
    return "the update would stay paused, because its version answers with HTTP errors";
  }
  if (state === "paused" || state === "rollback_paused") {
    return "the update would fail, because a new task does not start";
  }
  if (state !== "updating" && state !== "rollback_started") return null;
  const cause = service.isUpdatePaused
    ? `until "shoal service resume ${service.spec.name}"`
    : "for a node or a volume";
  return `the update would wait ${cause} before it replaces the remaining tasks`;
}

function describeUpdate(
  old: Service | undefined,
  service: Service,
  created: readonly Task[],
  { view, shortened, undone }: Rehearsal,
): readonly string[] {
  const { spec, updateStatus } = service;
  const messages: string[] = [];
  const canaries = created.filter(({ isCanary }) => isCanary !== undefined);
  const nodeIds = new Set(canaries.flatMap((task) => (task.runningAt && task.nodeId) || []));
  if (nodeIds.size > 0 && !undone.has(service.id)) {
    const names = [...nodeIds].map((id) => nodeName(view, id)).sort();
    const nodes = names.length > namedNodesMax ? `${names.length} nodes` : names.join(", ");
    messages.push(
      `the update starts additional canary tasks first, on ${nodes}, and replaces these tasks only after the promotion`,
    );
  }
  const isAffected = isJob(spec) || (old !== undefined && updateStatus !== null);
  if (isAffected && created.length > 0 && shortened.has(service.id)) {
    messages.push(describeShortening(spec));
  }
  return messages;
}
