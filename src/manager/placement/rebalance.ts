/**
 * The rebalancing controller moves running tasks to nodes that have joined or returned. Each task
 * stops only after its replacement is running.
 */

import { after, type InstantMs } from "../../lib/clock.ts";
import { eachInSteps, filterInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import { isExclusive } from "../../model/exclusive.ts";
import { isSticky, parseAffinityRules, rebalanceMode } from "../../model/placement-labels.ts";
import type { Service } from "../../model/service.ts";
import { compareAge, type Task } from "../../model/task.ts";
import { failureWindowMs } from "../../scheduler/node-view.ts";
import { type PlannedMove, planMoves } from "../../scheduler/rebalance.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, Change, View } from "../../store/types.ts";
import { type Controller, inSteps, noChange } from "../common/controller.ts";
import { isDirty } from "../common/dirty.ts";
import { nodeViewsInSteps } from "../common/node-views.ts";
import { createTask } from "../common/rows.ts";
import { groupBySlot, isLive, type Slot } from "../common/slots.ts";
import { findMove } from "../orchestrator/move.ts";
import { toScheduledTask } from "./scheduled-task.ts";

/**
 * Maximum number of concurrent moves in the cluster. Each service is also limited by its update
 * parallelism.
 */
export const clusterMovesMax = 10;
/** The interval between checks of the moves in progress. */
const pollMs = 1_000;
/** The controller has a single key, because services compete for the same nodes. */
const controllerKey = "rebalance";

export const rebalanceController: Controller = {
  name: "rebalance",
  keysForChange: (change, view) => (isRelevantChange(change, view) ? [controllerKey] : []),
  keysAtStart: () => [controllerKey],
  ...inSteps(function* (_key, view, now, random) {
    const services = servicesToRebalance(view);
    if (services.length === 0) return noChange;
    const nextCheck = after(now, pollMs);
    if ((yield* countMoves(view, services)) > 0) {
      return { groups: [], requeueAt: nextCheck };
    }
    const stableServices = services.filter((service) => !isUpdating(service));
    const moves = yield* planRebalance(
      view,
      stableServices,
      now,
      clusterMovesMax,
      concurrentMovesMax,
    );
    if (moves.length === 0) {
      const requeueAt = stableServices.length < services.length ? nextCheck : null;
      return { groups: stableServices.flatMap(finishRebalance), requeueAt };
    }
    const groups = moves.map(({ service, task, to }): ActionGroup => {
      const target = { slot: task.slot, nodeId: to, replaces: task.id };
      const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
      return [
        checkRow("services", service),
        checkRow("tasks", task),
        createTask(service, { ...target, ...start }, now, random),
      ];
    });
    const explanations = new Map(moves.map(({ task, reason }) => [task.id, reason]));
    return { groups, requeueAt: nextCheck, explanations };
  }),
};

/** Returns the actions that start a rebalance of these services. */
export function requestRebalance(view: View, serviceIds: Iterable<string>): ActionGroup {
  return [...serviceIds]
    .flatMap((id) => view.table("services").get(id) ?? [])
    .map((service) => updateRow("services", service, { isRebalancing: true }));
}

/** Returns true if a user has requested a rebalance that has not finished, or tasks are being moved. */
export function* isRebalanceInProgress(view: View): Steps<boolean> {
  const services = servicesToRebalance(view);
  if (services.some(({ isRebalancing }) => isRebalancing === true)) return true;
  return (yield* countMoves(view, services)) > 0;
}

export type ServiceMove = PlannedMove & { readonly service: Service };

/** Plans the moves that would spread the tasks of these services evenly. */
export function* planRebalance(
  view: View,
  services: readonly Service[],
  now: InstantMs,
  movesMax: number,
  getServiceMax: (service: Service) => number = () => movesMax,
): Steps<readonly ServiceMove[]> {
  const rows = new Map<string, { readonly service: Service; readonly task: Task }>();
  const movable: { readonly tasks: Task[]; readonly max: number }[] = [];
  for (const service of services) {
    const tasks: Task[] = [];
    yield* eachInSteps(yield* slotsInSteps(view, service), (slot) => {
      const task = movableTask(view, service, slot, now);
      if (task === null) return;
      rows.set(task.id, { service, task });
      // Plan with the current spec, because the replacement is created from it.
      const replacement = { ...task, spec: service.spec.task, specVersion: service.specVersion };
      tasks.push(toScheduledTask(view, replacement));
    });
    // The oldest task of a node moves first, because a prediction reads rows in another order.
    movable.push({ tasks: yield* sortInSteps(tasks, compareAge), max: getServiceMax(service) });
  }
  const moves = yield* planMoves(movable, yield* nodeViewsInSteps(view, now), movesMax);
  return moves.flatMap((move) => {
    const row = rows.get(move.task.id);
    return row === undefined ? [] : [{ ...move, ...row }];
  });
}

/** Returns the number of tasks of these services that are being moved. */
export function* countMoves(view: View, services: readonly Service[]): Steps<number> {
  let count = 0;
  for (const service of services) {
    const slots = yield* slotsInSteps(view, service);
    count += (yield* filterInSteps(slots, (slot) => findMove(slot) !== null)).length;
  }
  return count;
}

function* slotsInSteps(view: View, { id }: Service): Steps<Iterable<Slot>> {
  yield;
  return (yield* groupBySlot(view.table("tasks").by("service", id))).values();
}

function isUpdating({ updateStatus, release }: Service): boolean {
  if (release != null) return true;
  return updateStatus?.state === "updating" || updateStatus?.state === "rollback_started";
}

/**
 * Returns the slot's task if it can be moved, which requires that it is running, is up to date and
 * has no local data.
 */
function movableTask(view: View, service: Service, slot: Slot, now: InstantMs): Task | null {
  const [task] = slot.live;
  if (task === undefined || slot.live.length > 1 || service.spec.mode.kind !== "replicated") {
    return null;
  }
  const isRunning = task.status.state === "running" && task.desired === "running";
  const node = view.table("nodes").get(task.nodeId ?? "");
  // The orchestrator already moves tasks off a drained node.
  if (node?.state !== "ready" || node.spec.availability === "drain") return null;
  if (parseAffinityRules(service.spec.labels).binpack || isSticky(service.spec)) return null;
  // A move starts the replacement first, which an exclusive service does not allow.
  if (isExclusive(service.spec.labels) || service.canary != null) return null;
  if (!isRunning || isDirty(task, service, view) || hasNamedVolume(task)) return null;
  // Do not retry a failed move immediately.
  const failedRecently = slot.tasks.some(
    (other) =>
      other.replaces !== undefined &&
      !isLive(other) &&
      (other.runningAt ?? null) === null &&
      after(other.meta.createdAt, failureWindowMs) > now,
  );
  return failedRecently ? null : task;
}

/** Returns whether the task mounts a named volume, which would stay behind on its node. */
export function hasNamedVolume({ spec }: Pick<Task, "spec">): boolean {
  return spec.container.mounts.some(({ kind, source }) => kind === "volume" && source !== null);
}

function concurrentMovesMax({ spec }: Service): number {
  const { parallelism } = spec.update ?? defaultUpdate;
  return parallelism === 0 ? clusterMovesMax : parallelism;
}

function finishRebalance(service: Service): readonly ActionGroup[] {
  if (service.isRebalancing !== true) return [];
  return [[updateRow("services", service, { isRebalancing: false })]];
}

/**
 * Returns the services to rebalance, as selected by their label, the cluster's label or a user's
 * request.
 */
function servicesToRebalance(view: View): readonly Service[] {
  if (!isAutomatic(view)) return [...view.table("services").by("rebalances", "yes")];
  return [...view.table("services").all()].filter(
    ({ spec, isRebalancing }) =>
      isRebalancing === true || (rebalanceMode(spec) ?? "auto") === "auto",
  );
}

function isAutomatic(view: View): boolean {
  const [cluster] = view.table("clusters").all();
  return rebalanceMode(cluster?.spec) === "auto";
}

function isRelevantChange(change: Change, view: View): boolean {
  if (change.table === "clusters") return true;
  if (change.table === "services") {
    const { before, after: row } = change;
    const isRequested = row?.isRebalancing === true && before?.isRebalancing !== true;
    const isAuto = ({ spec }: Service): boolean =>
      (rebalanceMode(spec) ?? (isAutomatic(view) ? "auto" : "off")) === "auto";
    // A service that stops being rebalanced is no reason to move the tasks of others.
    const isEnabled =
      row !== null &&
      (before === null ? rebalanceMode(row.spec) === "auto" : !isAuto(before) && isAuto(row));
    return isRequested || isEnabled;
  }
  if (change.table !== "nodes" || change.after === null) return false;
  const acceptsTasks = ({ state, spec }: NonNullable<typeof change.after>): boolean =>
    state === "ready" && spec.availability === "active";
  const wasUnavailable = change.before === null || !acceptsTasks(change.before);
  return wasUnavailable && acceptsTasks(change.after) && servicesToRebalance(view).length > 0;
}
