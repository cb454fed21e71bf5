/**
 * A small cluster for control loop tests. It has a real store and loop, and simulated nodes that
 * follow a plan.
 */

import { controlFeatures } from "../../features/control-features.ts";
import { after, type InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import type { Node } from "../../model/node.ts";
import {
  nextJobStatus,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
} from "../../model/service.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal, type TaskState } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { Action, ActionGroup, Store } from "../../store/types.ts";
import { type Controller, noChange } from "../common/controller.ts";
import { type ControllerLoop, createControllerLoop } from "../controller-loop.ts";
import { createSilenceController } from "../silence-controller.ts";
import { createTestClock, type TestClock } from "./clock.ts";
import { createTestProposer, type TestProposer } from "./proposer.ts";
import { createTestRandom } from "./random.ts";
import { testCluster, testNode, testService } from "./rows.ts";

/** How the simulated nodes handle a task. */
export interface Plan {
  /** Returns the time that the task takes to start, in ms, or null if it never starts. */
  startMs(task: Task): number | null;
  /**
   * Returns how the task ends on its own, `afterMs` after it starts (0 means that it never runs).
   * Null means that it keeps running.
   */
  end(
    task: Task,
  ): { readonly afterMs: number; readonly state: "failed" | "complete" | "rejected" } | null;
  /** What a failed task reports. */
  readonly failure?: Pick<Task["status"], "error" | "exitCode">;
  /** Returns the time that the task takes to stop, in ms. */
  stopMs(task: Task): number;
}
export const healthyPlan: Plan = { startMs: () => 50, end: () => null, stopMs: () => 20 };

export interface ClusterFixture {
  readonly store: Store;
  readonly clock: TestClock;
  readonly proposer: TestProposer;
  readonly loop: ControllerLoop;
  /** For each slot, the highest number of tasks that ran concurrently on nodes that were up. */
  readonly maxRunningBySlot: Map<string, number>;
  plan: Plan;
  /** The nodes that have lost power and send no reports. */
  readonly offlineNodes: Set<string>;
  /** Restores a node's power. It then moves its tasks to their current desired states. */
  restorePower(nodeId: string): void;
  addNodes(...ids: readonly string[]): void;
  setNode(id: string, changed: Partial<Node>): void;
  createService(id: string, spec: ServiceSpec): void;
  /** Updates a service as `docker service update` does. */
  updateService(id: string, spec: ServiceSpec): void;
  removeService(id: string): void;
  service(id: string): Service;
  tasks(serviceId: string): readonly Task[];
  /** Returns the tasks whose reported state is running. */
  running(serviceId: string): readonly Task[];
  node(id: string): Node;
}

/** Creates a cluster with a cluster row and a running controller loop. */
export function createClusterFixture(
  controllers: readonly Controller[],
  seed = 1,
  historyLimit = 5,
  placement: readonly Controller[] = [testPlacement],
  clock: TestClock = createTestClock(),
): ClusterFixture {
  return new SimulatedCluster([...controllers, ...placement], seed, historyLimit, clock);
}

class SimulatedCluster implements ClusterFixture {
  readonly store: Store = createStore(controlFeatures);
  readonly clock: TestClock;
  readonly proposer: TestProposer;
  readonly loop: ControllerLoop;
  readonly maxRunningBySlot: Map<string, number> = new Map();
  plan: Plan = healthyPlan;
  readonly offlineNodes: Set<string> = new Set();
  readonly #timers = new Map<string, () => void>();

  constructor(
    controllers: readonly Controller[],
    seed: number,
    historyLimit: number,
    clock: TestClock,
  ) {
    this.clock = clock;
    this.proposer = createTestProposer(this.store, clock);
    const { store, proposer } = this;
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
      for (const { table, before, after } of changes) {
        if (table !== "tasks" || after === null) continue;
        const isUnchanged =
          before?.desired === after.desired &&
          before.status.state === after.status.state &&
          isSuspended(before) === isSuspended(after);
        if (!isUnchanged) this.#handleTask(after);
        this.#countRunning(after);
      }
    });
    proposer.commit([insertRow("clusters", testCluster(historyLimit))]);
    this.loop.start();
  }

  restorePower(nodeId: string): void {
    this.offlineNodes.delete(nodeId);
    for (const task of [...this.store.view().table("tasks").by("node", nodeId)])
      this.#handleTask(task);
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
        ...nextJobStatus(spec, old, this.clock.now()),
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

  /** Simulates the next step that the task's node takes. */
  #handleTask(task: Task): void {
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
    if (task.nodeId !== null && this.offlineNodes.has(task.nodeId)) return;
    const now = this.clock.now();
    const failure = state === "failed" && this.plan.failure;
    const status = { ...task.status, ...failure, state, message: state, at: now, appliedAt: now };
    const runningAt = state === "running" ? { runningAt: now } : {};
    this.proposer.commit([updateRow("tasks", task, { status, ...runningAt })]);
  }

  #countRunning(changed: Task): void {
    const view = this.store.view();
    const key = `${changed.serviceId}/${slotKey(changed)}`;
    let count = 0;
    for (const task of view.table("tasks").by("slot", key)) {
      const isUp = view.table("nodes").get(task.nodeId ?? "")?.state !== "down";
      if (task.status.state === "running" && isUp) count += 1;
    }
    this.maxRunningBySlot.set(key, Math.max(this.maxRunningBySlot.get(key) ?? 0, count));
  }
}

/**
 * Assigns each new task to the node with the fewest tasks. It replaces the allocator and the
 * placement controller.
 */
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
      if (acceptsTasks(node)) load.set(node.id, 0);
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
      const pinnedNode = view.table("nodes").get(task.nodeId ?? "");
      if (pinnedNode !== undefined && !acceptsTasks(pinnedNode)) continue;
      const nodeId =
        task.nodeId ?? leastLoaded(load, view.table("nodes").get.bind(view.table("nodes")));
      if (nodeId === null) continue;
      load.set(nodeId, (load.get(nodeId) ?? 0) + 1);
      groups.push([assignTask(task, nodeId, now)]);
    }
    return groups.length === 0 ? noChange : { groups, requeueAt: null };
  },
};

function isUnplaced({ status }: Task): boolean {
  return status.state === "new" || status.state === "pending";
}

function acceptsTasks({ state, spec }: Node): boolean {
  return state === "ready" && spec.availability === "active";
}

function leastLoaded(
  load: ReadonlyMap<string, number>,
  getNode: (id: string) => Node | undefined,
): string | null {
  let found: string | null = null;
  for (const [id, count] of load) {
    const node = getNode(id);
    if (node === undefined || !acceptsTasks(node)) continue;
    if (found === null || count < (load.get(found) ?? 0)) found = id;
  }
  return found;
}

function assignTask(task: Task, nodeId: string, now: InstantMs): Action {
  const status = { ...task.status, state: "assigned" as const, at: now, appliedAt: now };
  return updateRow("tasks", task, { nodeId, status });
}
