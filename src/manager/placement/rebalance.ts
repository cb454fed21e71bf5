/** Rebalancing: running tasks move to nodes that joined or came back, each one only when its replacement runs. */

import { after, type InstantMs } from "../../lib/clock.ts";
import { eachInSteps, filterInSteps, type Steps } from "../../lib/steps.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import { isSticky, parseAffinityRules, rebalanceMode } from "../../model/placement-labels.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { failureMemoryMs } from "../../scheduler/node-view.ts";
import { type PlannedMove, planMoves } from "../../scheduler/rebalance.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, Change, View } from "../../store/types.ts";
import { type Controller, inSteps, noChange } from "../controller.ts";
import { isDirty } from "../orchestrator/dirty.ts";
import { findMove } from "../orchestrator/move.ts";
import { createTask } from "../orchestrator/rows.ts";
import { groupBySlot, isLive, type Slot } from "../orchestrator/slots.ts";
import { nodeViewsInSteps } from "./node-views.ts";

/** Tasks of the whole cluster that move at a time; of one service as many as its update changes at a time. */
export const movesAtOnceMax = 10;
/** Time between two looks at moves that are under way. */
const lookMs = 1_000;
/** There is one key: services compete for the same nodes. */
const everything = "rebalance";

export const rebalanceController: Controller = {
  name: "rebalance",
  keysForChange: (change, view) => (matters(change, view) ? [everything] : []),
  keysAtStart: () => [everything],
  ...inSteps(function* (_key, view, now, random) {
    const services = rebalancing(view);
    if (services.length === 0) return noChange;
    const later = after(now, lookMs);
    if ((yield* countMoves(view, services)) > 0) {
      return { groups: [], requeueAt: later };
    }
    const settled = services.filter((service) => !isUpdating(service));
    const moves = yield* planRebalance(view, settled, now, movesAtOnceMax, maxOf);
    if (moves.length === 0) {
      const requeueAt = settled.length < services.length ? later : null;
      return { groups: settled.flatMap(done), requeueAt };
    }
    const groups = moves.map(({ service, task, to }): ActionGroup => {
      const place = { slot: task.slot, nodeId: to, replaces: task.id };
      const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
      return [
        checkRow("services", service),
        checkRow("tasks", task),
        createTask(service, { ...place, ...start }, now, random),
      ];
    });
    return { groups, requeueAt: later };
  }),
};

export type ServiceMove = PlannedMove & { readonly service: Service };

/** The moves that would level the tasks of these services. */
export function* planRebalance(
  view: View,
  services: readonly Service[],
  now: InstantMs,
  max: number,
  maxOfService: (service: Service) => number = () => max,
): Steps<readonly ServiceMove[]> {
  const rows = new Map<string, { readonly service: Service; readonly task: Task }>();
  const movable: { readonly tasks: Task[]; readonly max: number }[] = [];
  for (const service of services) {
    const tasks: Task[] = [];
    yield* eachInSteps(yield* slotsInSteps(view, service), (slot) => {
      const task = movableTask(view, service, slot, now);
      if (task === null) return;
      rows.set(task.id, { service, task });
      // Its replacement is made from the spec as it is now.
      tasks.push({ ...task, spec: service.spec.task, specVersion: service.specVersion });
    });
    movable.push({ tasks, max: maxOfService(service) });
  }
  return planMoves(movable, yield* nodeViewsInSteps(view, now), max).flatMap((move) => {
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

function isUpdating({ updateStatus }: Service): boolean {
  return updateStatus?.state === "updating" || updateStatus?.state === "rollback_started";
}

/** The slot's task if it may move: it runs as its service wants it, and leaves no data behind. */
function movableTask(view: View, service: Service, slot: Slot, now: InstantMs): Task | null {
  const [task] = slot.live;
  if (task === undefined || slot.live.length > 1 || service.spec.mode.kind !== "replicated") {
    return null;
  }
  const runs = task.status.state === "running" && task.desired === "running";
  const node = view.table("nodes").get(task.nodeId ?? "");
  // Tasks on a drained node move by themselves.
  if (node?.state !== "ready" || node.spec.availability === "drain") return null;
  if (parseAffinityRules(service.spec.labels).isPacked || isSticky(service.spec)) return null;
  if (!runs || isDirty(task, service, view) || keepsData(task)) return null;
  // A move that came to nothing is not tried again at once.
  const failedOfLate = slot.tasks.some(
    (other) =>
      other.replaces !== undefined &&
      !isLive(other) &&
      (other.runningAt ?? null) === null &&
      after(other.meta.createdAt, failureMemoryMs) > now,
  );
  return failedOfLate ? null : task;
}

/** A named volume is on the node where its task is. */
export function keepsData({ spec }: Pick<Task, "spec">): boolean {
  return spec.container.mounts.some(({ kind, source }) => kind === "volume" && source !== null);
}

function maxOf({ spec }: Service): number {
  const { parallelism } = spec.update ?? defaultUpdate;
  return parallelism === 0 ? movesAtOnceMax : parallelism;
}

function done(service: Service): readonly ActionGroup[] {
  if (service.isRebalancing !== true) return [];
  return [[updateRow("services", service, { isRebalancing: false })]];
}

/** Services whose tasks are to be level: by their own label, the cluster's, or because a user asked once. */
function rebalancing(view: View): readonly Service[] {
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

function matters(change: Change, view: View): boolean {
  if (change.table === "clusters") return true;
  if (change.table === "services") {
    const { before, after: row } = change;
    const asks = row?.isRebalancing === true && before?.isRebalancing !== true;
    return asks || rebalanceMode(before?.spec) !== rebalanceMode(row?.spec);
  }
  if (change.table !== "nodes" || change.after === null) return false;
  const takesTasks = ({ state, spec }: NonNullable<typeof change.after>): boolean =>
    state === "ready" && spec.availability === "active";
  const came = change.before === null || !takesTasks(change.before);
  return came && takesTasks(change.after) && rebalancing(view).length > 0;
}
