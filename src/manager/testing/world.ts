/** A small cluster for tests of the control loop: a real store and loop, and nodes that do what a plan says. */
import { after, type InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import type { Node } from "../../model/node.ts";
import {
  nextRun,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
} from "../../model/service.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal, type TaskState } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { Action, ActionGroup, Store } from "../../store/types.ts";
import { type Controller, noChange } from "../controller.ts";
import { type ControllerLoop, createControllerLoop } from "../controller-loop.ts";
import { createSilenceController } from "../silence-controller.ts";
import { createTestClock, type TestClock } from "./clock.ts";
import { createTestProposer, type TestProposer } from "./proposer.ts";
import { createTestRandom } from "./random.ts";
import { testCluster, testNode, testService } from "./rows.ts";

/** How the nodes of a test treat a task. */
export interface Plan {
  /** Time from being told to run until it runs, in ms; null: it never gets there. */
  startMs(task: Task): number | null;
  /** How it ends by itself once it would run: `at` ms after that (0: instead of running). Null: it runs on. */
  end(
    task: Task,
  ): { readonly afterMs: number; readonly state: "failed" | "complete" | "rejected" } | null;
  /** Time from being told to stop until it has stopped, in ms. */
  stopMs(task: Task): number;
}
export const healthy: Plan = { startMs: () => 50, end: () => null, stopMs: () => 20 };

export interface World {
  readonly store: Store;
  readonly clock: TestClock;
  readonly proposer: TestProposer;
  readonly loop: ControllerLoop;
  /** Most tasks of one slot that ran at once on nodes that are up. */
  readonly mostRunning: Map<string, number>;
  plan: Plan;
  /** Nodes that lost power: nothing is heard from them. */
  readonly dark: Set<string>;
  /** Gives a node its power back: it goes on with its tasks as they are wanted now. */
  relight(nodeId: string): void;
  addNodes(...ids: readonly string[]): void;
  setNode(id: string, changed: Partial<Node>): void;
  createService(id: string, spec: ServiceSpec): void;
  /** As `docker service update` does it. */
  updateService(id: string, spec: ServiceSpec): void;
  removeService(id: string): void;
  service(id: string): Service;
  tasks(serviceId: string): readonly Task[];
  /** Tasks whose process runs, by their own word. */
  running(serviceId: string): readonly Task[];
  node(id: string): Node;
}

/** Starts a world with a cluster row and a running loop. */
export function createWorld(
  controllers: readonly Controller[],
  seed = 1,
  historyLimit = 5,
  placement: readonly Controller[] = [testPlacement],
): World {
  return new TestWorld([...controllers, ...placement], seed, historyLimit);
}

class TestWorld implements World {
  readonly store: Store = createStore();
  readonly clock: TestClock = createTestClock();
  readonly proposer: TestProposer = createTestProposer(this.store, this.clock);
  readonly loop: ControllerLoop;
  readonly mostRunning: Map<string, number> = new Map();
  plan: Plan = healthy;
  readonly dark: Set<string> = new Set();
  readonly #timers = new Map<string, () => void>();

  constructor(controllers: readonly Controller[], seed: number, historyLimit: number) {
    const { store, proposer, clock } = this;
    const random = createTestRandom(seed);
    this.loop = createControllerLoop({
      store,
      proposer,
      clock,
      random,
      log: silentLog,
      controllers: [createSilenceController(clock), ...controllers],
    });
    store.watch(({ changes }) => {
      for (const { table, before, after: now } of changes) {
        if (table !== "tasks" || now === null) continue;
        const same =
          before?.desired === now.desired &&
          before.status.state === now.status.state &&
          isSuspended(before) === isSuspended(now);
        if (!same) this.#act(now);
        this.#countRunning(now);
      }
    });
    proposer.commit([insertRow("clusters", testCluster(historyLimit))]);
    this.loop.start();
  }

  relight(nodeId: string): void {
    this.dark.delete(nodeId);
    for (const task of [...this.store.view().table("tasks").by("node", nodeId)]) this.#act(task);
  }

  addNodes(...ids: readonly string[]): void {
    for (const id of ids) this.proposer.commit([insertRow("nodes", testNode(id))]);
  }

  setNode(id: string, changed: Partial<Node>): void {
    // The dispatcher resets the silence whenever it changes the state.
    const silence = changed.state === "down" ? { elapsedMs: 0, isMassOutage: false } : null;
    const row = changed.state === undefined ? changed : { silence, ...changed };
    this.proposer.commit([updateRow("nodes", this.node(id), row)]);
  }

  createService(id: string, spec: ServiceSpec): void {
    this.proposer.commit([insertRow("services", testService(id, spec))]);
  }

  updateService(id: string, spec: ServiceSpec): void {
    const old = this.service(id);
    this.proposer.commit([
      updateRow("services", old, {
        spec,
        specVersion: specVersionOfThisWrite,
        previousSpec: old.spec,
        previousSpecVersion: old.specVersion,
        updateStatus: null,
        ...nextRun(spec, old, this.clock.now()),
      }),
    ]);
  }

  removeService(id: string): void {
    this.proposer.commit([removeRow("services", this.service(id))]);
  }

  service(id: string): Service {
    const found = this.store.view().table("services").get(id);
    if (found === undefined) throw new Error(`no service ${id}`);
    return found;
  }

  node(id: string): Node {
    const found = this.store.view().table("nodes").get(id);
    if (found === undefined) throw new Error(`no node ${id}`);
    return found;
  }

  tasks(serviceId: string): readonly Task[] {
    return [...this.store.view().table("tasks").by("service", serviceId)];
  }

  running(serviceId: string): readonly Task[] {
    return this.tasks(serviceId).filter((task) => task.status.state === "running");
  }

  /** Takes the next step of the task's node. */
  #act(task: Task): void {
    const { state } = task.status;
    if (isBefore(state, "assigned") || isTerminal(state) || isSuspended(task)) return;
    if (isTerminal(task.desired)) {
      this.#reportLater(task, this.plan.stopMs(task), "shutdown");
      return;
    }
    const end = this.plan.end(task);
    if (state === "running") {
      if (end !== null) this.#reportLater(task, end.afterMs, end.state);
      return;
    }
    if (task.desired === "ready") {
      if (end?.state === "rejected") this.#reportLater(task, 10, "rejected");
      else if (state !== "ready") this.#reportLater(task, 10, "ready");
      return;
    }
    const startMs = this.plan.startMs(task);
    if (startMs === null) return;
    this.#reportLater(task, startMs, end?.afterMs === 0 ? end.state : "running");
  }

  #reportLater(task: Task, delayMs: number, state: TaskState): void {
    this.#timers.get(task.id)?.();
    const due = after(this.clock.now(), delayMs);
    this.#timers.set(
      task.id,
      this.clock.wakeAt(due, () => this.#report(task.id, state)),
    );
  }

  #report(id: string, state: TaskState): void {
    this.#timers.delete(id);
    const task = this.store.view().table("tasks").get(id);
    if (task === undefined || isTerminal(task.status.state)) return;
    if (task.nodeId !== null && this.dark.has(task.nodeId)) return;
    const now = this.clock.now();
    const status = { ...task.status, state, message: state, at: now, appliedAt: now };
    const runningAt = state === "running" ? { runningAt: now } : {};
    this.proposer.commit([updateRow("tasks", task, { status, ...runningAt })]);
  }

  #countRunning(changed: Task): void {
    const view = this.store.view();
    const key = `${changed.serviceId}/${slotKey(changed)}`;
    let count = 0;
    for (const task of view.table("tasks").by("slot", key)) {
      const up = view.table("nodes").get(task.nodeId ?? "")?.state !== "down";
      if (task.status.state === "running" && up) count += 1;
    }
    this.mostRunning.set(key, Math.max(this.mostRunning.get(key) ?? 0, count));
  }
}

/** Puts each new task on the node with the fewest, in place of allocator and placement. */
const testPlacement: Controller = {
  name: "test-placement",
  *keysForChange(changed) {
    if (changed.table === "nodes") yield "all";
    if (changed.table === "tasks" && changed.after !== null && isUnplaced(changed.after))
      yield "all";
  },
  *keysAtStart() {
    yield "all";
  },
  reconcile(_key, view, now) {
    const load = new Map<string, number>();
    for (const node of view.table("nodes").all()) {
      if (takesTasks(node)) load.set(node.id, 0);
    }
    const waiting: Task[] = [];
    for (const task of view.table("tasks").all()) {
      if (isUnplaced(task) && !isTerminal(task.desired)) waiting.push(task);
      else if (task.nodeId !== null && !isTerminal(task.status.state)) {
        load.set(task.nodeId, (load.get(task.nodeId) ?? 0) + 1);
      }
    }
    const groups: ActionGroup[] = [];
    for (const task of waiting) {
      const own = view.table("nodes").get(task.nodeId ?? "");
      if (own !== undefined && !takesTasks(own)) continue;
      const nodeId =
        task.nodeId ?? leastLoaded(load, view.table("nodes").get.bind(view.table("nodes")));
      if (nodeId === null) continue;
      load.set(nodeId, (load.get(nodeId) ?? 0) + 1);
      groups.push([assigned(task, nodeId, now)]);
    }
    return groups.length === 0 ? noChange : { groups, requeueAt: null };
  },
};

function isUnplaced({ status }: Task): boolean {
  return status.state === "new" || status.state === "pending";
}

function takesTasks({ state, spec }: Node): boolean {
  return state === "ready" && spec.availability === "active";
}

function leastLoaded(
  load: ReadonlyMap<string, number>,
  nodeOf: (id: string) => Node | undefined,
): string | null {
  let found: string | null = null;
  for (const [id, count] of load) {
    const node = nodeOf(id);
    if (node === undefined || !takesTasks(node)) continue;
    if (found === null || count < (load.get(found) ?? 0)) found = id;
  }
  return found;
}

function assigned(task: Task, nodeId: string, now: InstantMs): Action {
  const status = { ...task.status, state: "assigned" as const, at: now, appliedAt: now };
  return updateRow("tasks", task, { nodeId, status });
}
