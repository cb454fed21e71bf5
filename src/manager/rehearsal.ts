/** Tries the loss of nodes on a copy of the cluster's rows: the real control loop decides, in a time of its own, and nothing is written. */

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
import { leaderGraceMs } from "./dispatcher/limits.ts";
import { heartbeatScale, silenceMs } from "./dispatcher/session.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { createSilenceController } from "./silence-controller.ts";

/** The longest simulated time. It exceeds the default wait for a node that has a task's data. */
const triedMsMax = 10 * 60_000;
/** Start of a task whose service has none that ran yet. */
const startMsUsual = 1_000;
const stopMsUsual = 100;

export interface RehearsalOptions {
  readonly rows: StoreSnapshot;
  readonly lost: ReadonlySet<string>;
  /** The leader is among them: nodes get time to find the next one. */
  readonly losesLeader: boolean;
  readonly now: InstantMs;
  readonly random: Random;
  /** Lets other work of this process go on, and promises settle. */
  readonly turn: () => Promise<void>;
}

export async function rehearse(options: RehearsalOptions): Promise<LossForecast["tasks"]> {
  const { rows, lost, losesLeader, random, turn } = options;
  const clock = new OwnClock(options.now);
  const store = createStore();
  (await runInSlices(store.prepareLoad(rows)))();
  const before = await runInSlices(
    filterInSteps(
      store.view().table("tasks").all(),
      (task) =>
        task.serviceId !== "" &&
        lost.has(task.nodeId ?? "") &&
        isBefore(task.desired, "complete") &&
        !isTerminal(task.status.state),
    ),
  );
  const write = writerOf(store, clock);
  const nodes = new StandInNodes(store, clock, write, lost);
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
      // A timer, so that a long series of entries is not applied in one turn of the event loop.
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
  const noticedMs = losesLeader
    ? leaderGraceMs * scale
    : silenceMs(cluster, { heartbeatMs: 0, scale });
  clock.wakeAt(after(options.now, noticedMs), () => {
    const view = store.view();
    const rowsOf = [...lost].flatMap((id) => view.table("nodes").get(id) ?? []);
    const silence = { elapsedMs: 0, isMassOutage: false };
    write(rowsOf.map((node) => [updateRow("nodes", node, { state: "down", silence })]));
  });
  const end = after(options.now, triedMsMax);
  const isDone = () =>
    clock.now() > after(options.now, noticedMs) &&
    loop.isIdle() &&
    before.every((task) => heirOf(store, task, lost)?.status.state === "running");
  do {
    await turn();
    // A pass that was cut short goes on by a timer that is due already.
    if (!loop.isIdle()) clock.next(clock.now());
  } while (!isDone() && (!loop.isIdle() || clock.next(end)));
  loop.stop();
  nodes.stop();
  return await runInSlices(mapInSteps(before, (task) => outcomeOf(store, task, lost, options.now)));
}

/** The task that has the place of a lost one now; undefined: none. */
function heirOf(store: Store, task: Task, lost: ReadonlySet<string>): Task | undefined {
  const place = `${task.serviceId}/${slotKey(task)}`;
  return [...store.view().table("tasks").by("slot", place)].find(
    ({ nodeId, desired }) => isBefore(desired, "complete") && !lost.has(nodeId ?? ""),
  );
}

function outcomeOf(
  store: Store,
  task: Task,
  lost: ReadonlySet<string>,
  begun: InstantMs,
): LossForecast["tasks"][number] {
  const heir = heirOf(store, task, lost);
  const runs = heir?.status.state === "running";
  const volumes = task.spec.container.mounts.flatMap(({ kind, source }) =>
    kind === "volume" && source !== null ? [source] : [],
  );
  return {
    name: `${task.serviceName}${task.slot > 0 ? `.${formatSlot(task)}` : ""}`,
    fromNodeId: task.nodeId ?? "",
    toNodeId: runs ? heir.nodeId : null,
    afterMs: runs ? heir.status.at - begun : null,
    reason: runs ? "" : whyNot(task, heir),
    volumes: runs ? volumes : [],
  };
}

function whyNot(task: Task, heir: Task | undefined): string {
  if (heir !== undefined) return heir.status.error ?? heir.status.message;
  return task.slot > 0
    ? "nothing takes its place, as its restart policy says"
    : "its service runs once on each node";
}

/** Commits to the copy alone. */
function writerOf(store: Store, clock: Clock): (groups: readonly ActionGroup[]) => Committed {
  let { index } = store.view();
  return (groups: readonly ActionGroup[]) => {
    index += 1;
    return store.apply(index, { proposalId: `rehearsal-${index}`, at: clock.now(), groups });
  };
}

/** Nodes that do as they are told, each task as fast as its service's tasks did. */
class StandInNodes {
  readonly #store: Store;
  readonly #clock: OwnClock;
  readonly #write: ReturnType<typeof writerOf>;
  readonly #lost: ReadonlySet<string>;
  readonly #startMs = new Map<string, number>();
  readonly stop: () => void;

  constructor(
    store: Store,
    clock: OwnClock,
    write: ReturnType<typeof writerOf>,
    lost: ReadonlySet<string>,
  ) {
    this.#store = store;
    this.#clock = clock;
    this.#write = write;
    this.#lost = lost;
    this.stop = store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table !== "tasks" || change.after === null) continue;
        const { before, after: task } = change;
        const isNews =
          before?.status.state !== task.status.state || before.desired !== task.desired;
        if (isNews && !lost.has(task.nodeId ?? "")) this.#act(task);
      }
    });
  }

  #act(task: Task): void {
    const { state } = task.status;
    if (isBefore(state, "assigned") || isTerminal(state)) return;
    if (isTerminal(task.desired)) this.#later(task, stopMsUsual, "shutdown");
    else if (task.desired === "ready" && state !== "ready") this.#later(task, 0, "ready");
    else if (task.desired !== "ready" && state !== "running") {
      this.#later(task, this.#startOf(task.serviceId), "running");
    }
  }

  /** The middle one of how long the service's tasks took. */
  #startOf(serviceId: string): number {
    const known = this.#startMs.get(serviceId);
    if (known !== undefined) return known;
    const took = [...this.#store.view().table("tasks").by("service", serviceId)]
      .flatMap(({ runningAt, meta }) => (runningAt ? [runningAt - meta.createdAt] : []))
      .sort((a, b) => a - b);
    const usual = took[Math.floor(took.length / 2)] ?? startMsUsual;
    this.#startMs.set(serviceId, usual);
    return usual;
  }

  #later({ id }: Task, delayMs: number, state: TaskState): void {
    this.#clock.wakeAt(after(this.#clock.now(), delayMs), () => {
      const task = this.#store.view().table("tasks").get(id);
      if (task === undefined || this.#lost.has(task.nodeId ?? "")) return;
      if (!isBefore(task.status.state, state)) return;
      // The task has another desired state by now.
      if (isTerminal(task.desired) !== isTerminal(state)) return;
      const at = this.#clock.now();
      const status = { ...task.status, state, message: state, error: null, at, appliedAt: at };
      const runningAt = state === "running" ? { runningAt: at } : {};
      this.#write([[updateRow("tasks", task, { status, ...runningAt })]]);
    });
  }
}

/** Time that goes on only when it is told to, from one timer to the next. */
class OwnClock implements Clock {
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

  /** Goes to the next timer and fires those that are due then, for one slice. Returns false if there is none until `end`. */
  next(end: InstantMs): boolean {
    let first = Number.POSITIVE_INFINITY;
    for (const { at } of this.#timers) first = Math.min(first, at);
    if (first > end) return false;
    if (first > this.#now) this.#now = first as InstantMs;
    const slice = new TimeSlices();
    for (const timer of [...this.#timers]) {
      if (timer.at > first || !this.#timers.delete(timer)) continue;
      timer.callback();
      if (slice.isOver()) break;
    }
    return true;
  }
}

/** Whether the managers that are left are a majority of those that vote. */
export function keepsMajority(
  nodes: readonly Node[],
  voters: readonly string[],
  lost: ReadonlySet<string>,
): boolean {
  const gone = nodes.filter(
    ({ id, manager }) => lost.has(id) && manager !== null && voters.includes(manager.raftId),
  );
  return voters.length - gone.length > voters.length / 2;
}
