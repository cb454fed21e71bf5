/**
 * A simulated swarm without faults, which is used through the daemon's backend. It runs the real
 * managers, with Raft, the controller loop and the dispatcher, and the real agents.
 */

import {
  type ClusterBackendOptions,
  createClusterBackend,
} from "../../src/daemon/backend/cluster.ts";
import type { UserSpec } from "../../src/features/access/model/user.ts";
import { present } from "../../src/lib/assert.ts";
import type { SwarmNode } from "../../src/membership/swarm-node.ts";
import type { Service } from "../../src/model/service.ts";
import type { Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change, View } from "../../src/store/types.ts";
import { Cluster } from "../cluster.ts";
import { generateMix } from "../fault-mix.ts";
import type { Machine } from "../machine.ts";
import { createRandom, type SimRandom } from "../random.ts";

export type Backend = ReturnType<typeof createClusterBackend>;

/** Longer than any delay of the generated services. */
const shortWaitMs = 15_000;
/** Longer than the deadline of an update, and than the wait for a node with data. */
const longWaitMs = 11 * 60_000;
const settleMsMax = 6 * longWaitMs;
/** With random timing, work up to this duration can also be several times slower. */
const shortStepMsMax = 100;
/** The generators that decide how long the work of a machine or the network takes. */
const durations = new Set(["executor", "volumes", "db", "disk", "networks", "network"]);

export class Swarm {
  readonly cluster: Cluster;
  /** The last state of every task that has existed. */
  readonly tasks: Map<string, Task> = new Map();
  /** The number of writes that requests have proposed. */
  writeCount = 0;
  #changedAt = 0;
  #raftRequests = 0;
  #onRaftRequest = () => {};
  #random: SimRandom;
  #timing: SimRandom | null = null;

  constructor(seed: number, managers: number, workers: number) {
    const snapshots = { interval: 100_000, keep: 0 };
    const mix = { ...generateMix(createRandom(seed)), managers, workers, snapshots };
    const random = this.#withTiming(createRandom(seed, "cluster"), false);
    this.cluster = new Cluster(random, { ...mix, encoded: false, skewMsMax: 0 });
    this.#random = createRandom(seed, "backend");
    const { safety, machines } = this.cluster;
    // The simulator's invariants have their own scenarios, and they are slow.
    safety.applied = () => {};
    safety.skipped = () => {};
    for (const { executor, volumeDisk, disk } of machines) {
      disk.saveLatencyMsMax = 2;
      executor.onStop = () => {};
      volumeDisk.readSource = () => ({ writers: [], isTorn: false });
    }
  }

  async start(): Promise<void> {
    await this.cluster.setUp();
    this.#leader().store.watch(({ changes }) => {
      for (const change of changes) {
        if (isProgress(change)) this.#changedAt = this.cluster.world.now();
        if (change.table !== "tasks") continue;
        const task =
          change.after ?? (change.before && { ...change.before, desired: "remove" as const });
        if (task !== null) this.tasks.set(task.id, task);
      }
    });
  }

  /** From now on, each piece of work takes a random time. Until then, it takes the average time. */
  varyTiming(seed: number): void {
    this.#timing = createRandom(seed, "timing");
  }

  get view(): View {
    return this.#leader().store.view();
  }

  get workers(): readonly Machine[] {
    return this.cluster.machines.slice(this.cluster.mix.managers);
  }

  services(): readonly Service[] {
    return [...this.view.table("services").all()].sort((a, b) =>
      a.spec.name < b.spec.name ? -1 : 1,
    );
  }

  /** Makes a request as `user`, or as an admin. Simulated time passes only while it waits for Raft. */
  async call<T>(request: (backend: Backend) => Promise<T>, user?: UserSpec): Promise<T> {
    let isDone = false;
    const result = request(this.#createBackend(user));
    const finish = () => {
      isDone = true;
      this.#onRaftRequest();
    };
    result.then(finish, finish);
    while (!isDone) {
      if (this.#raftRequests > 0) await this.cluster.advance(1);
      else await new Promise<void>((resolve) => (this.#onRaftRequest = resolve));
    }
    return await result;
  }

  /** Waits until nothing more happens without a user. */
  async settle(): Promise<void> {
    const { world } = this.cluster;
    const startedAt = world.now();
    this.#changedAt = startedAt;
    for (;;) {
      if (world.now() - startedAt > settleMsMax) throw new Error("the swarm does not settle");
      const remainingMs =
        this.#changedAt + (this.#mayTimeOut() ? longWaitMs : shortWaitMs) - world.now();
      if (remainingMs <= 0) return;
      await this.cluster.advance(Math.min(remainingMs, shortWaitMs));
    }
  }

  #mayTimeOut(): boolean {
    const { view } = this;
    const isWaiting = ({ desired, status }: Task) =>
      !isTerminal(desired) && /waiting for (node|task)|lease/.test(status.error ?? "");
    const isUpdating = ({ updateStatus, canary }: Service) =>
      canary?.phase !== "holding" && /updating|rollback_started/.test(updateStatus?.state ?? "");
    return (
      this.services().some(isUpdating) ||
      [...view.table("volumes").all()].some(({ transfer }) => transfer !== null) ||
      [...view.table("tasks").by("state", "pending")].some(isWaiting)
    );
  }

  #leader() {
    return present(this.cluster.leader(), "a leader");
  }

  #createBackend(user: UserSpec | undefined): Backend {
    const { store, raft } = this.#leader();
    const count = <T>(request: Promise<T>): Promise<T> => {
      this.#raftRequests += 1;
      this.#onRaftRequest();
      return request.finally(() => (this.#raftRequests -= 1));
    };
    const manager = {
      store,
      raft: {
        status: () => raft.status(),
        diskStatus: () => raft.diskStatus(),
        linearize: () => count(raft.linearize()),
        propose: (groups: Parameters<typeof raft.propose>[0]) => {
          this.writeCount += 1;
          return count(raft.propose(groups));
        },
      },
    };
    const process = { name: "client", alive: true, pausedUntil: 0, skewMs: 0 };
    return createClusterBackend({
      swarm: { manager: () => manager, managerOrNull: () => manager } as unknown as SwarmNode,
      clock: this.cluster.world.clock(process),
      // A prediction must not use up the IDs that the real command gets.
      random: this.#random.fork("request"),
      localNetworks: { all: () => [] },
      hooks: user === undefined ? {} : { user },
    } as unknown as ClusterBackendOptions);
  }

  #withTiming(random: SimRandom, isDuration: boolean): SimRandom {
    let slowdown: number | undefined;
    const between = (from: number, to: number): number => {
      if (this.#timing === null) return Math.round((from + to) / 2);
      slowdown ??= this.#timing.pick([1, 1, 3, 10]);
      return this.#timing.between(from, to <= shortStepMsMax ? to * slowdown : to);
    };
    return {
      ...random,
      ...(isDuration && { between }),
      fork: (name) => this.#withTiming(random.fork(name), durations.has(name)),
    };
  }
}

/** Canaries that wait for a blocked node rewrite their service forever. */
function isProgress(change: Change): boolean {
  if (change.table !== "services") return change.table !== "nodes";
  return change.before?.updateStatus?.message !== change.after?.updateStatus?.message;
}
