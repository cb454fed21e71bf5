/**
 * Simulates the loss or the drain of nodes. The real control loop runs on a copy of the store with a simulated
 * clock, and nothing is written to the cluster.
 */

import type { LossForecast } from "../backend/nodes.ts";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { silentLog } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { filterInSteps, mapInSteps } from "../lib/steps.ts";
import { runInSlices, TimeSlices } from "../lib/time-slices.ts";
import type { Node } from "../model/node.ts";
import { formatSlot, slotKey, type Task } from "../model/task.ts";
import { isBefore, isTerminal, type TaskState } from "../model/task-state.ts";
import { updateRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { ActionGroup, Committed, Store, StoreSnapshot } from "../store/types.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { createControllerLoop } from "./controller-loop.ts";
import { expiryWaitMs } from "./dispatcher/leases.ts";
import { leaderGraceMs } from "./dispatcher/limits.ts";
import { heartbeatScale, silenceTimeoutMs } from "./dispatcher/session.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { hasLease, markStopped } from "./orchestrator/exclusive.ts";
import { placementController } from "./placement/placement.ts";
import { createSilenceController } from "./silence-controller.ts";

/** The maximum simulated time. It exceeds the default wait for a node that has a task's data. */
const simulatedMsMax = 10 * 60_000;
/** The assumed start time of a task if none of its service's tasks has run yet. */
const defaultStartMs = 1_000;
const defaultStopMs = 100;
const keptByVolumeReason =
  "it keeps running until its managed volume has moved; a pinned volume moves only on request";

export interface NodeLossSimulationOptions {
  readonly rows: StoreSnapshot;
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
  /** Yields to the event loop, so that other work runs and promises settle. */
  readonly yieldToEventLoop: () => Promise<void>;
}

export async function simulateNodeLoss(
  options: NodeLossSimulationOptions,
): Promise<LossForecast["tasks"]> {
  const { rows, lostNodeIds, losesLeader, isDrain = false, random, yieldToEventLoop } = options;
  const clock = new SimulatedClock(options.now);
  const store = createStore();
  (await runInSlices(store.prepareLoad(rows)))();
  const lostTasks = await runInSlices(
    filterInSteps(
      store.view().table("tasks").all(),
      (task) =>
        task.serviceId !== "" &&
        lostNodeIds.has(task.nodeId ?? "") &&
        isBefore(task.desired, "complete") &&
        !isTerminal(task.status.state),
    ),
  );
  const write = createWriter(store, clock);
  const nodes = new SimulatedNodes(store, clock, write, isDrain ? new Set() : lostNodeIds);
  const loop = createControllerLoop({
    store,
    clock,
    random,
    log: silentLog,
    controllers: [
      createSilenceController(clock),
      ...orchestratorControllers,
      allocatorController,
      placementController,
    ],
    stopwatch: () => performance.now(),
    proposer: {
      // Use a timer, so that a long series of entries is not applied in one event loop iteration.
      propose: (groups) =>
        new Promise((resolve) => clock.wakeAt(clock.now(), () => resolve(write(groups)))),
    },
    onBug: (error) => {
      throw error;
    },
  });
  loop.start();
  const [cluster = null] = store.view().table("clusters").all();
  const scale = heartbeatScale(store.view());
  const lossDetectionMs = losesLeader
    ? leaderGraceMs * scale
    : silenceTimeoutMs(cluster, { heartbeatMs: 0, scale });
  const detectionMs = isDrain ? 0 : lossDetectionMs;
  clock.wakeAt(after(options.now, detectionMs), () => {
    const view = store.view();
    const lostNodes = [...lostNodeIds].flatMap((id) => view.table("nodes").get(id) ?? []);
    const silence = { elapsedMs: 0, isMassOutage: false };
    const change = ({ spec }: Node): Partial<Node> =>
      isDrain ? { spec: { ...spec, availability: "drain" } } : { state: "down", silence };
    write(lostNodes.map((node) => [updateRow("nodes", node, change(node))]));
  });
  for (const lostTask of isDrain ? [] : lostTasks.filter(hasLease)) {
    clock.wakeAt(after(options.now, expiryWaitMs(lostTask)), () => {
      const task = store.view().table("tasks").get(lostTask.id);
      if (task !== undefined) write([[markStopped(task, "lease expired", clock.now())]]);
    });
  }
  const end = after(options.now, simulatedMsMax);
  const isDone = () =>
    clock.now() > after(options.now, detectionMs) &&
    loop.isIdle() &&
    lostTasks.every(
      (task) => findReplacement(store, task, lostNodeIds)?.status.state === "running",
    );
  do {
    await yieldToEventLoop();
    // A paused pass continues through a timer that is already due.
    if (!loop.isIdle()) clock.advance(clock.now());
  } while (!isDone() && (!loop.isIdle() || clock.advance(end)));
  loop.stop();
  nodes.stop();
  return await runInSlices(
    mapInSteps(lostTasks, (task) => {
      const outcome = taskOutcome(store, task, lostNodeIds, options.now);
      // The simulation does not move managed volumes, which hold their tasks on a drained node.
      const isKept =
        isDrain &&
        store.view().table("tasks").get(task.id)?.desired === "running" &&
        findReplacement(store, task, lostNodeIds) === undefined;
      return isKept ? { ...outcome, reason: keptByVolumeReason } : outcome;
    }),
  );
}

/** Returns the task that has replaced a lost task, if any. */
function findReplacement(
  store: Store,
  task: Task,
  lostNodeIds: ReadonlySet<string>,
): Task | undefined {
  const slotIndexKey = `${task.serviceId}/${slotKey(task)}`;
  return [...store.view().table("tasks").by("slot", slotIndexKey)].find(
    ({ nodeId, desired }) => isBefore(desired, "complete") && !lostNodeIds.has(nodeId ?? ""),
  );
}

function taskOutcome(
  store: Store,
  task: Task,
  lostNodeIds: ReadonlySet<string>,
  startedAt: InstantMs,
): LossForecast["tasks"][number] {
  const replacement = findReplacement(store, task, lostNodeIds);
  const isRunning = replacement?.status.state === "running";
  const volumes = task.spec.container.mounts.flatMap(({ kind, source }) =>
    kind === "volume" && source !== null ? [source] : [],
  );
  return {
    name: `${task.serviceName}${task.slot > 0 ? `.${formatSlot(task)}` : ""}`,
    fromNodeId: task.nodeId ?? "",
    toNodeId: isRunning ? replacement.nodeId : null,
    afterMs: isRunning ? replacement.status.at - startedAt : null,
    reason: isRunning ? "" : notRunningReason(task, replacement),
    volumes: isRunning ? volumes : [],
  };
}

function notRunningReason(task: Task, replacement: Task | undefined): string {
  if (replacement !== undefined) return replacement.status.error ?? replacement.status.message;
  return task.slot > 0
    ? "its restart policy does not replace it"
    : "its service runs once on each node";
}

/** Returns a function that commits groups only to the copied store. */
function createWriter(store: Store, clock: Clock): (groups: readonly ActionGroup[]) => Committed {
  let { index } = store.view();
  return (groups: readonly ActionGroup[]) => {
    index += 1;
    return store.apply(index, { proposalId: `rehearsal-${index}`, at: clock.now(), groups });
  };
}

/**
 * Simulated nodes that move tasks to their desired state. A task starts as fast as its service's
 * earlier tasks did.
 */
class SimulatedNodes {
  readonly #store: Store;
  readonly #clock: SimulatedClock;
  readonly #write: ReturnType<typeof createWriter>;
  readonly #lostNodeIds: ReadonlySet<string>;
  readonly #startMs = new Map<string, number>();
  readonly stop: () => void;

  constructor(
    store: Store,
    clock: SimulatedClock,
    write: ReturnType<typeof createWriter>,
    lostNodeIds: ReadonlySet<string>,
  ) {
    this.#store = store;
    this.#clock = clock;
    this.#write = write;
    this.#lostNodeIds = lostNodeIds;
    this.stop = store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table !== "tasks" || change.after === null) continue;
        const { before, after: task } = change;
        const hasChanged =
          before?.status.state !== task.status.state || before.desired !== task.desired;
        if (hasChanged && !lostNodeIds.has(task.nodeId ?? "")) this.#handleTask(task);
      }
    });
  }

  #handleTask(task: Task): void {
    const { state } = task.status;
    if (isBefore(state, "assigned") || isTerminal(state)) return;
    if (isTerminal(task.desired)) this.#scheduleState(task, defaultStopMs, "shutdown");
    else if (task.desired === "ready" && state !== "ready") this.#scheduleState(task, 0, "ready");
    else if (task.desired !== "ready" && state !== "running") {
      this.#scheduleState(task, this.#medianStartMs(task.serviceId), "running");
    }
  }

  /** Returns the median start time of the service's tasks. */
  #medianStartMs(serviceId: string): number {
    const cached = this.#startMs.get(serviceId);
    if (cached !== undefined) return cached;
    const durations = [...this.#store.view().table("tasks").by("service", serviceId)]
      .flatMap(({ runningAt, meta }) => (runningAt ? [runningAt - meta.createdAt] : []))
      .sort((a, b) => a - b);
    const median = durations[Math.floor(durations.length / 2)] ?? defaultStartMs;
    this.#startMs.set(serviceId, median);
    return median;
  }

  #scheduleState({ id }: Task, delayMs: number, state: TaskState): void {
    this.#clock.wakeAt(after(this.#clock.now(), delayMs), () => {
      const task = this.#store.view().table("tasks").get(id);
      if (task === undefined || this.#lostNodeIds.has(task.nodeId ?? "")) return;
      if (!isBefore(task.status.state, state)) return;
      // The task's desired state has changed in the meantime.
      if (isTerminal(task.desired) !== isTerminal(state)) return;
      const at = this.#clock.now();
      const status = { ...task.status, state, message: state, error: null, at, appliedAt: at };
      const runningAt = state === "running" ? { runningAt: at } : {};
      this.#write([[updateRow("tasks", task, { status, ...runningAt })]]);
    });
  }
}

/** A clock that advances only on request, from one timer to the next. */
class SimulatedClock implements Clock {
  #now: InstantMs;
  readonly #timers = new Set<{ readonly at: InstantMs; readonly callback: () => void }>();

  constructor(now: InstantMs) {
    this.#now = now;
  }

  now(): InstantMs {
    return this.#now;
  }

  wakeAt(at: InstantMs, callback: () => void): () => void {
    const timer = { at, callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  /**
   * Advances to the next timer and fires the timers that are due, for one time slice. Returns false
   * if none is due by `end`.
   */
  advance(end: InstantMs): boolean {
    let first = Number.POSITIVE_INFINITY;
    for (const { at } of this.#timers) first = Math.min(first, at);
    if (first > end) return false;
    if (first > this.#now) this.#now = first as InstantMs;
    const slice = new TimeSlices();
    for (const timer of [...this.#timers]) {
      if (timer.at > first || !this.#timers.delete(timer)) continue;
      timer.callback();
      if (slice.isExpired()) break;
    }
    return true;
  }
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
