/**
 * Predicts which tasks a changed spec replaces, with the orchestrator's rules, and where the
 * scheduler would place the new ones.
 */
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { filterInSteps, mapInSteps, type Steps } from "../../lib/steps.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { followsTasks } from "../../model/volume-declarations.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import type { Controller } from "../controller.ts";
import { meetsConstraints } from "../orchestrator/constraints.ts";
import { dataLocation } from "../orchestrator/data-location.ts";
import { isDirty } from "../orchestrator/dirty.ts";
import { isEligibleForGlobalTask } from "../orchestrator/global.ts";
import { homeNodeId } from "../orchestrator/homes.ts";
import { isFinished } from "../orchestrator/restart.ts";
import { createTask } from "../orchestrator/rows.ts";
import { freeSlotNumbers, sortByKeepPriority } from "../orchestrator/scale.ts";
import { groupBySlot, isLive, type Slot } from "../orchestrator/slots.ts";
import { placementController } from "../placement/placement.ts";
import { volumeDeclarationController } from "../volumes/declare.ts";
import { findVolume, serviceVolumes } from "../volumes/lookup.ts";
import type { ScratchStore } from "./rehearsal.ts";

/** The maximum number of new tasks whose placement one plan rehearses. */
export const rehearsedTasksMax = 20_000;
/** The maximum number of scheduler passes. A new volume or an eviction needs a further pass. */
const passesMax = 10;
const groupsPerStep = 256;

/** The change to one slot. `stopped` is empty for a new slot, and `target` is null for a removed one. */
export interface SlotChange {
  readonly stopped: readonly Task[];
  readonly target: Pick<Task, "slot" | "nodeId"> | null;
}

/** A service that the deployment writes. A side is null if the service does not exist there. */
export interface ServiceChange {
  readonly before: Service | null;
  readonly after: Service | null;
  readonly slots: readonly SlotChange[];
}

/** Returns the slots that change. `view` already contains `after`. */
export function* findSlotChanges(
  view: View,
  before: Service | null,
  after: Service | null,
): Steps<readonly SlotChange[]> {
  const select = (isCanary: boolean) =>
    filterInSteps(
      view.table("tasks").by("service", before?.id ?? "none"),
      (task) => (task.isCanary === true) === isCanary,
    );
  const slots = yield* groupBySlot(yield* select(false));
  const canaries = yield* select(true);
  const stoppedCanaries = canaries
    .filter((task) => isLive(task) && (after === null || isDirty(task, after, view)))
    .map((task) => ({ stopped: [task], target: null }));
  return [...(yield* findOrdinaryChanges(view, before, after, slots)), ...stoppedCanaries];
}

function* findOrdinaryChanges(
  view: View,
  before: Service | null,
  after: Service | null,
  slots: ReadonlyMap<string, Slot>,
): Steps<readonly SlotChange[]> {
  const existing = yield* filterInSteps(
    slots.values(),
    (slot) => slot.live.length > 0 || isFinished(slot),
  );
  if (after === null) return existing.flatMap(removeSlot);
  if (isJob(after.spec)) return findJobChanges(view, before, after, existing);
  const { mode } = after.spec;
  const changes: SlotChange[] = [];
  let kept: readonly Slot[];
  if (mode.kind === "replicated") {
    const ordered =
      existing.length > mode.replicas ? yield* sortByKeepPriority(existing) : existing;
    kept = ordered.slice(0, mode.replicas).sort((a, b) => a.number - b.number);
    for (const slot of ordered.slice(mode.replicas)) changes.push(...removeSlot(slot));
    const taken = new Set(existing.map(({ number }) => number));
    for (const slot of freeSlotNumbers(taken, mode.replicas - existing.length)) {
      changes.push({ stopped: [], target: { slot, nodeId: null } });
    }
  } else {
    const eligible = new Map(listEligibleNodes(view, after).map((node) => [node.id, node]));
    const isActive = (nodeId: string) => eligible.get(nodeId)?.spec.availability === "active";
    const occupied = new Set(existing.map(({ key }) => key));
    kept = existing.filter(({ key }) => isActive(key));
    for (const slot of existing) if (!eligible.has(slot.key)) changes.push(...removeSlot(slot));
    for (const nodeId of eligible.keys()) {
      if (occupied.has(nodeId) || !isActive(nodeId)) continue;
      changes.push({ stopped: [], target: { slot: 0, nodeId } });
    }
  }
  const replaced = yield* mapInSteps(after.isUpdatePaused ? [] : kept, (slot): SlotChange[] => {
    const stopped = slot.live.length > 0 || slot.newest === null ? slot.live : [slot.newest];
    if (!stopped.every((task) => isDirty(task, after, view))) return [];
    return [{ stopped, target: { slot: slot.number, nodeId: slot.number > 0 ? null : slot.key } }];
  });
  return [...replaced.flat(), ...changes];
}

function removeSlot({ live }: Slot): SlotChange[] {
  return live.length === 0 ? [] : [{ stopped: live, target: null }];
}

function listEligibleNodes(view: View, service: Service) {
  return [...view.table("nodes").all()].filter((node) => isEligibleForGlobalTask(node, service));
}

/** A new run of a job stops the unfinished tasks of the previous run, and starts its first tasks. */
function findJobChanges(
  view: View,
  before: Service | null,
  { job, ...rest }: Service,
  existing: readonly Slot[],
): readonly SlotChange[] {
  if (job?.startedAt == null || job.iteration === before?.job?.iteration) return [];
  const { mode } = rest.spec;
  const targets =
    mode.kind === "replicated-job"
      ? freeSlotNumbers(new Set(), Math.min(mode.maxConcurrent, mode.totalCompletions)).map(
          (slot) => ({ slot, nodeId: null }),
        )
      : listEligibleNodes(view, rest).map(({ id }) => ({ slot: 0, nodeId: id }));
  const unfinished = existing.flatMap(({ live }) => {
    const stopped = live.filter(({ status }) => status.state !== "complete");
    return stopped.length === 0 ? [] : [{ stopped, target: null }];
  });
  return [...unfinished, ...targets.map((target) => ({ stopped: [], target }))];
}

/**
 * Stops the old tasks in the copy, creates the new ones and runs the placement controller. Returns
 * the ID of each slot's new task.
 */
export function* rehearsePlacement(
  scratch: ScratchStore,
  services: readonly ServiceChange[],
  random: Random,
  now: InstantMs,
): Steps<ReadonlyMap<SlotChange, string>> {
  const newTaskIds = new Map<SlotChange, string>();
  for (const { after: service, slots } of services) {
    const view = scratch.view();
    const groups = yield* mapInSteps(slots, (change): ActionGroup => {
      const stops = change.stopped.map((task) => stopTask(task));
      if (service === null || change.target === null) return stops;
      if (newTaskIds.size >= rehearsedTasksMax) return stops;
      const { slot, nodeId } = change.target;
      const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
      const home = nodeId ?? homeNodeId(service, slot, view);
      const data = dataLocation(service, slot, view);
      const action = createTask(service, { ...start, slot, nodeId: home, data }, now, random);
      if (action.table !== "tasks" || action.kind !== "put") return stops;
      newTaskIds.set(change, action.row.id);
      // Addresses do not affect placement, so the task skips the allocator.
      const status = { ...action.row.status, state: "pending" } as const;
      return [...stops, { ...action, row: { ...action.row, status } }];
    });
    yield* writeInSteps(scratch, groups);
    if (service === null || service.spec.task.container.mounts.length === 0) continue;
    yield* declareVolumes(scratch, service, random, now);
    yield* releaseFollowingVolumes(scratch, service);
  }
  for (let pass = 0; pass < passesMax && newTaskIds.size > 0; pass += 1) {
    const { groups } = yield* reconcile(placementController, "placement", scratch, random, now);
    if (groups.length === 0) break;
    yield* writeInSteps(scratch, groups);
    yield* stopEvictedTasks(scratch, groups);
  }
  return newTaskIds;
}

function stopTask(task: Task) {
  const status = { ...task.status, state: "shutdown" } as const;
  return updateRow("tasks", task, { desired: "shutdown", status });
}

/** Registers the service's new managed volumes, and assumes that no node has their data yet. */
function* declareVolumes(
  scratch: ScratchStore,
  service: Service,
  random: Random,
  now: InstantMs,
): Steps {
  const { groups } = yield* reconcile(
    volumeDeclarationController,
    service.id,
    scratch,
    random,
    now,
  );
  yield* writeInSteps(
    scratch,
    groups.map((group) =>
      group.map((action) =>
        action.table === "volumes" && action.kind === "put" && action.expect === null
          ? { ...action, row: { ...action.row, state: action.row.nodeId ? "ready" : "unplaced" } }
          : action,
      ),
    ),
  );
}

/** Lets the scheduler place the volumes that will follow their tasks to another node. */
function* releaseFollowingVolumes(scratch: ScratchStore, service: Service): Steps {
  const view = scratch.view();
  const groups = serviceVolumes(service, view).flatMap(({ name }) => {
    const volume = findVolume(view, name);
    const node = view.table("nodes").get(volume?.nodeId ?? "");
    if (volume?.state !== "ready" || node === undefined || !followsTasks(volume.labels)) return [];
    if (meetsConstraints(service.spec.task.placement, node)) return [];
    return [[updateRow("volumes", volume, { state: "unplaced", nodeId: null })]];
  });
  yield* writeInSteps(scratch, groups);
}

function* stopEvictedTasks(scratch: ScratchStore, groups: readonly ActionGroup[]): Steps {
  const tasks = scratch.view().table("tasks");
  const victims = groups.flat().flatMap((action) => {
    const isEviction = action.table === "tasks" && action.kind === "put" && action.row.madeRoomFor;
    return (isEviction && tasks.get(action.row.id)) || [];
  });
  yield* writeInSteps(
    scratch,
    victims.map((task) => [stopTask(task)]),
  );
}

function* reconcile(
  controller: Controller,
  key: string,
  scratch: ScratchStore,
  random: Random,
  now: InstantMs,
) {
  const view = scratch.view();
  if (controller.reconcileInSteps === undefined)
    return controller.reconcile(key, view, now, random);
  return yield* controller.reconcileInSteps(key, view, now, random);
}

function* writeInSteps(scratch: ScratchStore, groups: readonly ActionGroup[]): Steps {
  for (let start = 0; start < groups.length; start += groupsPerStep) {
    scratch.write(groups.slice(start, start + groupsPerStep));
    yield;
  }
}
