/** Predicts the effect of losing or draining nodes, from a rehearsal. */

import type { LossForecast } from "../backend/nodes.ts";
import type { InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import { eachInSteps, filterInSteps, mapInSteps, type Steps } from "../lib/steps.ts";
import { listImages } from "../model/image-mounts.ts";
import type { Node } from "../model/node.ts";
import { isAsleep } from "../model/sleep.ts";
import type { Task } from "../model/task.ts";
import { isTerminal } from "../model/task-state.ts";
import { updateRow } from "../store/actions.ts";
import type { View } from "../store/types.ts";
import { nodeName } from "./common/lookup.ts";
import { isLive, serviceSlots } from "./common/slots.ts";
import { findVolumeNodeId, taskVolumes } from "./common/task-volumes.ts";
import { listImageNodes } from "./control/image-holders.ts";
import { leaderGraceMs } from "./dispatcher/limits.ts";
import { heartbeatScale, silenceTimeoutMs } from "./dispatcher/session.ts";
import { hasSlept, wakeService } from "./orchestrator/sleep.ts";
import { shortTaskName } from "./placement/priorities.ts";
import { defaultStartMs } from "./rehearsal/ideal-nodes.ts";
import { findEvictedTasks, findSuccessors, slotId } from "./rehearsal/outcomes.ts";
import { type Rehearsal, rehearse, type Write } from "./rehearsal/rehearse.ts";

/** A task that took longer to start has waited for something else, such as room. */
const startMsMax = 5 * 60_000;
/** Start times are rounded, so that the tasks of many services are rehearsed together. */
const startMsPrecision = 100;
const keptByVolumeReason =
  "it keeps running until its managed volume has moved, but the volume is pinned, or no other node can run the task";

export interface NodeLossSimulationOptions {
  readonly lostNodeIds: ReadonlySet<string>;
  /**
   * True if the leader is among the lost nodes. The other nodes then get time to find the next
   * leader.
   */
  readonly losesLeader: boolean;
  /** True if the nodes are drained instead of lost, so that they stop their tasks in an orderly way. */
  readonly isDrain?: boolean;
  readonly now: InstantMs;
  readonly random: Random;
}

/** Returns the outcome for the tasks on these nodes, those that wait for them, and those that are evicted. */
export function* simulateNodeLoss(
  view: View,
  { lostNodeIds, losesLeader, isDrain = false, now, random }: NodeLossSimulationOptions,
): Steps<LossForecast["tasks"]> {
  const drain: Write = (rows) =>
    [...lostNodeIds]
      .flatMap((id) => rows.table("nodes").get(id) ?? [])
      .map((node) => updateRow("nodes", node, { spec: { ...node.spec, availability: "drain" } }));
  const loss = { nodeIds: lostNodeIds, detectionMs: detectionMs(view, losesLeader) };
  const options = {
    now,
    random,
    startMs: createStartEstimate(view),
    ...(!isDrain && { loss, hasNewLeader: losesLeader }),
  };
  const isOnLostNode = (task: Task) => lostNodeIds.has(task.nodeId ?? "");
  // A client can arrive at any time, so the services that would wake on these nodes count too.
  const sleptTasks = (yield* listSleptTasks(view)).filter(isOnLostNode);
  const wakes = [...new Set(sleptTasks.map(({ serviceId }) => serviceId))];
  const wake: Write = (rows, at) =>
    wakes
      .flatMap((id) => rows.table("services").get(id) ?? [])
      .flatMap((service) => wakeService(service, "a prediction", at) ?? []);
  const writes = [...(isDrain ? [drain] : []), ...(wakes.length > 0 ? [wake] : [])];
  const rehearsal = yield* rehearse(view, writes, options);
  const lostTasks = yield* filterInSteps(
    view.table("tasks").all(),
    (task) =>
      task.serviceId !== "" &&
      !task.oneOff &&
      isOnLostNode(task) &&
      isLive(task) &&
      !isTerminal(task.status.state),
  );
  const lostSlots = new Set([...lostTasks, ...sleptTasks].map(slotId));
  const waitingTasks = (yield* listWaitingTasks(view)).filter(
    (task) => isOnLostNode(task) && !lostSlots.has(slotId(task)),
  );
  const evicted = (yield* findEvictedTasks(view, rehearsal)).filter((task) => !isOnLostNode(task));
  const successors = yield* findSuccessors(rehearsal);
  // A drained node still serves its images.
  const findLostImage = isDrain ? () => null : createImageCheck(view, lostNodeIds);
  return yield* mapInSteps([...lostTasks, ...sleptTasks, ...waitingTasks, ...evicted], (task) =>
    describeTask(task, successors.get(slotId(task)), rehearsal, now, findLostImage),
  );
}

/** Returns why a task cannot get one of its images on its node, or null. */
type ImageCheck = (task: Task) => string | null;

/** Only the images that no registry has can be lost. */
function createImageCheck(view: View, lostNodeIds: ReadonlySet<string>): ImageCheck {
  const survivors = new Map<string, readonly Node[]>();
  const survives = ({ id }: Node) => !lostNodeIds.has(id);
  return ({ spec, nodeId }) => {
    for (const image of listImages(spec.container)) {
      const row = view.table("imageCopies").get(image);
      if (row === undefined) continue;
      // A worker serves an image only by its digest.
      const serves = ({ id, manager }: Node) =>
        id === nodeId || manager !== null || image.includes("@");
      const nodes = survivors.get(image) ?? listImageNodes(view, image, survives);
      survivors.set(image, nodes);
      if (nodes.some(serves)) continue;
      const names = row.nodeIds.map((id) => nodeName(view, id)).join(", ");
      const place = names === "" ? "on no node" : `only on ${names}`;
      return `its image ${image.replace(/@.*/, "")} is ${place}, and in no registry`;
    }
    return null;
  };
}

/**
 * Returns the last task of the slot with which each sleeping service wakes. If its managed volume
 * has moved since, the task names the volume's node.
 */
function* listSleptTasks(view: View): Steps<readonly Task[]> {
  const services = yield* filterInSteps(view.table("services").by("scaled", "yes"), isAsleep);
  const tasks = yield* mapInSteps(services, (service) =>
    [...serviceSlots(view, service.id).values()]
      .filter(hasSlept)
      .flatMap(({ newest }) => newest ?? [])
      .slice(0, 1)
      .map((task) => ({
        ...task,
        nodeId: findVolumeNodeId(service, task.slot, view) ?? task.nodeId,
      })),
  );
  return tasks.flat();
}

/** Returns the pending tasks that have data in ordinary volumes. Each names the node of its data. */
function* listWaitingTasks(view: View): Steps<readonly Task[]> {
  const tasks: Task[] = [];
  yield* eachInSteps(view.table("tasks").by("state", "pending"), (task) => {
    if (task.data === undefined || task.oneOff || !isLive(task)) return;
    tasks.push({ ...task, nodeId: task.data.nodeId });
  });
  return tasks;
}

function detectionMs(view: View, losesLeader: boolean): number {
  const [cluster = null] = view.table("clusters").all();
  const scale = heartbeatScale(view);
  return losesLeader ? leaderGraceMs * scale : silenceTimeoutMs(cluster, { heartbeatMs: 0, scale });
}

/** Returns a function that gives the median time in which the tasks of a service have started. */
function createStartEstimate(view: View): (serviceId: string) => number {
  const estimates = new Map<string, number>();
  const estimate = (serviceId: string): number => {
    const durations = [...view.table("tasks").by("service", serviceId)]
      .flatMap(({ runningAt, meta }) => (runningAt ? [runningAt - meta.createdAt] : []))
      .filter((durationMs) => durationMs >= 0 && durationMs <= startMsMax)
      .sort((a, b) => a - b);
    const medianMs = durations[Math.floor(durations.length / 2)] ?? defaultStartMs;
    return Math.ceil(medianMs / startMsPrecision) * startMsPrecision;
  };
  return (serviceId) => {
    const startMs = estimates.get(serviceId) ?? estimate(serviceId);
    estimates.set(serviceId, startMs);
    return startMs;
  };
}

function describeTask(
  task: Task,
  successor: Task | undefined,
  { view }: Rehearsal,
  startedAt: InstantMs,
  findLostImage: ImageCheck,
): LossForecast["tasks"][number] {
  // A replacement may already have existed, as during a start-first update.
  const replacement =
    successor ??
    [...view.table("tasks").by("slot", slotId(task))].find(
      (other) => isLive(other) && other.nodeId !== task.nodeId,
    );
  const { madeRoomFor } = task;
  const eviction =
    madeRoomFor === undefined ? [] : [`evicted to make room for ${madeRoomFor.name}`];
  const origin = { name: shortTaskName(task), fromNodeId: task.nodeId ?? "" };
  if (replacement?.status.state !== "running" && replacement?.status.state !== "complete") {
    const reason = [...eviction, notRunningReason(task, replacement, view)].join("; ");
    return { ...origin, toNodeId: null, afterMs: null, reason, volumes: [] };
  }
  const lostImage = findLostImage(replacement);
  if (lostImage !== null) {
    const reason = [...eviction, lostImage].join("; ");
    return { ...origin, toNodeId: null, afterMs: null, reason, volumes: [] };
  }
  return {
    ...origin,
    toNodeId: replacement.nodeId,
    afterMs: Math.max(0, (replacement.runningAt ?? startedAt) - startedAt),
    reason: eviction.join(),
    volumes: replacement.nodeId === task.nodeId ? [] : listUnmanagedVolumes(task, view),
  };
}

/** Returns the volumes whose data stays behind. A task never starts without that of a managed one. */
function listUnmanagedVolumes(task: Task, view: View): readonly string[] {
  const { container } = task.spec;
  return container.mounts.flatMap((mount) => {
    if (mount.kind !== "volume" || mount.source === null) return [];
    const spec = { ...task.spec, container: { ...container, mounts: [mount] } };
    return taskVolumes({ ...task, spec }, view).length > 0 ? [] : [mount.source];
  });
}

function notRunningReason(task: Task, replacement: Task | undefined, view: View): string {
  if (replacement !== undefined) return replacement.status.error ?? replacement.status.message;
  const current = view.table("tasks").get(task.id);
  if (current !== undefined && isLive(current)) {
    return current.status.state === "running"
      ? keptByVolumeReason
      : (current.status.error ?? current.status.message);
  }
  return task.slot > 0
    ? "its restart policy does not replace it"
    : "its service runs once on each node";
}

/** Returns whether the remaining managers are a majority of the voters. */
export function keepsMajority(
  nodes: readonly Node[],
  voters: readonly string[],
  lostNodeIds: ReadonlySet<string>,
): boolean {
  const lostVoters = nodes.filter(
    ({ id, manager }) => lostNodeIds.has(id) && manager !== null && voters.includes(manager.raftId),
  );
  return voters.length - lostVoters.length > voters.length / 2;
}
