/**
 * Predicts what a change would do. The leader's controllers run on a copy of the store, with a
 * simulated clock and ideal nodes, until nothing more happens. Every prediction is made here.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { mapInSteps, type Steps } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";
import { tableNames } from "../../store/definitions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup, Change, Store, StoreSnapshot, View } from "../../store/types.ts";
import { isLive } from "../common/slots.ts";
import { controlRollout } from "../control/rollouts.ts";
import { hooksOf } from "../hooks.ts";
import { IdealNodes, type NodeOptions } from "./ideal-nodes.ts";
import { batchesFor, longestWaitMs, rehearsedTasksMax } from "./limits.ts";
import { isShortened, type Size, shorten, shortenWrites } from "./shorten.ts";
import { SimulatedLoop } from "./simulated-loop.ts";

/** The time between two writes of a command, by which the tasks of the first one stay ahead. */
const commitMs = 2;
/** Further writes happen at the same time, so that the scheduler places their tasks together. */
const spacedWritesMax = 10;

/** Computes one write of a command from the current rows, as the backend does. */
export type Write = (view: View, now: InstantMs) => ActionGroup;

export interface RehearsalOptions extends NodeOptions {
  readonly now: InstantMs;
  readonly random: Random;
  /** True if another manager takes over as the leader. */
  readonly hasNewLeader?: boolean;
  /** Selects the services whose held canaries a user promotes once nothing else happens. */
  readonly promotes?: (service: Service) => boolean;
  /** How many existing tasks the writes may replace. The more there are, the larger the batches. */
  readonly updatedTasks?: number;
  /** Ends the rehearsal once it has created this many tasks. */
  readonly untilTasks?: number;
}

export interface Rehearsal {
  /** The rows at the end. */
  readonly view: View;
  /** The last state of each task that was created, oldest first. It includes deleted tasks. */
  readonly created: ReadonlyMap<string, Task>;
  /** The last state of each existing task that was changed. It includes deleted tasks. */
  readonly changed: ReadonlyMap<string, Task>;
  /** Why each created task that never got a node had to wait. */
  readonly waitReasons: ReadonlyMap<string, string>;
  /** The controllers' explanations, by the ID of the task that each concerns. */
  readonly explanations: ReadonlyMap<string, string>;
  /** The IDs of the written services that were too large to be rehearsed exactly. */
  readonly shortened: ReadonlySet<string>;
  /** The IDs of the services whose update the controllers have rolled back. */
  readonly undone: ReadonlySet<string>;
}

/** Throws what a write throws, and `invalid` if the outcome has too many tasks. */
export function* rehearse(
  view: View,
  writes: readonly Write[],
  options: RehearsalOptions,
): Steps<Rehearsal> {
  const size = {
    nodeCount: view.table("nodes").size,
    batches: batchesFor(options.updatedTasks ?? 0),
  };
  const run = new Run(yield* copyStore(view, size), options);
  yield* run.start();
  for (const [index, write] of writes.entries()) {
    yield* run.submit(write, size);
    if (index < spacedWritesMax) run.pause(commitMs);
  }
  yield* run.settle();
  while (yield* run.promote()) yield* run.settle();
  return run.result();
}

function requireRehearsable(newTasks: number): void {
  if (newTasks <= rehearsedTasksMax) return;
  throw failure(
    "invalid",
    `cannot predict the outcome, because it involves more than ${rehearsedTasksMax} new tasks; nothing was changed; check fewer replicas, services or nodes at a time`,
  );
}

/** Returns a lower bound of a service's new tasks, which take seconds to create. */
function countMissingReplicas(view: View, { id, spec }: Pick<Service, "id" | "spec">): number {
  if (spec.mode.kind !== "replicated") return 0;
  return spec.mode.replicas - view.table("tasks").count("service", id);
}

function* copyStore(view: View, size: Size): Steps<Store> {
  const tables: Record<string, unknown> = {};
  for (const name of tableNames) {
    tables[name] = yield* mapInSteps(view.table(name).all(), (row) => row);
  }
  tables["services"] = yield* mapInSteps(view.table("services").all(), (service) =>
    shorten(service, size),
  );
  // The scheduler caches its view of a node by the row, and the leader's cache must stay valid.
  tables["nodes"] = yield* mapInSteps(view.table("nodes").all(), (node) => ({ ...node }));
  const store = createStore(view.features);
  (yield* store.prepareLoad({ index: view.index, tables } as StoreSnapshot))();
  return store;
}

class Run {
  readonly #store: Store;
  readonly #options: RehearsalOptions;
  readonly #loop: SimulatedLoop;
  readonly #nodes: IdealNodes;
  readonly #featureNodes: readonly { start(): void }[];
  readonly #created = new Map<string, Task>();
  readonly #changed = new Map<string, Task>();
  readonly #waitReasons = new Map<string, string>();
  readonly #shortened = new Set<string>();
  readonly #undone = new Set<string>();
  /** When a task or a service last changed. */
  #progressAt: InstantMs;

  constructor(store: Store, options: RehearsalOptions) {
    this.#store = store;
    this.#options = options;
    this.#progressAt = options.now;
    this.#loop = new SimulatedLoop(store, options.now, options.random);
    this.#nodes = new IdealNodes(store, this.#loop, options);
    const context = { store, loop: this.#loop, responds: (id: string) => this.#nodes.responds(id) };
    this.#featureNodes = hooksOf(store.view(), "controllers").flatMap(
      (hooks) => hooks.simulateNodes?.(context) ?? [],
    );
    store.watch(({ changes }) => {
      for (const change of changes) this.#record(change);
    });
  }

  *start(): Steps {
    yield* this.#loop.start(this.#options.hasNewLeader === true);
    yield* this.#nodes.start();
    for (const nodes of this.#featureNodes) nodes.start();
    yield* this.#loop.pass();
  }

  /** Applies a write. As on the leader, the controllers make one pass while the next one is committed. */
  *submit(write: Write, size: Size): Steps {
    const decide = () => write(this.#store.view(), this.#loop.now());
    let group: ActionGroup;
    try {
      group = decide();
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      // A deployment waits until a removed network has released its subnet.
      yield* this.settle();
      group = decide();
    }
    if (group.length === 0) return;
    if (!this.#loop.write([shortenWrites(group, size)]).every(({ ok }) => ok)) {
      throw failure("conflict", "the change conflicts with an existing object");
    }
    for (const action of group) {
      if (action.table !== "services" || action.kind !== "put") continue;
      requireRehearsable(countMissingReplicas(this.#store.view(), action.row));
      if (isShortened(action.row.spec, size)) this.#shortened.add(action.row.id);
      // The new spec version comes from the user, and not from a controller.
      this.#undone.delete(action.row.id);
    }
    yield* this.#loop.pass();
  }

  pause(durationMs: number): void {
    this.#loop.skip(durationMs);
  }

  /** Runs until no task has changed for longer than any controller waits. */
  *settle(): Steps {
    const { untilTasks = Number.POSITIVE_INFINITY } = this.#options;
    while (this.#created.size < untilTasks) {
      requireRehearsable(this.#created.size);
      if (this.#loop.hasWork()) yield* this.#loop.pass();
      else if (!(yield* this.#advance())) return;
    }
  }

  *#advance(): Steps<boolean> {
    const idleMs = (this.#loop.nextTime() ?? Number.POSITIVE_INFINITY) - this.#progressAt;
    if (idleMs > longestWaitMs([]) && idleMs > longestWaitMs(this.#services())) return false;
    yield* this.#loop.advance(this.#progressAt);
    return true;
  }

  /** Returns false if no canaries wait for a user. */
  *promote(): Steps<boolean> {
    const { promotes = () => false, untilTasks = Number.POSITIVE_INFINITY } = this.#options;
    const held = this.#services().filter(
      (service) =>
        service.canary?.phase === "holding" &&
        service.updateStatus !== null &&
        service.isUpdatePaused !== true &&
        promotes(service),
    );
    if (held.length === 0 || this.#created.size >= untilTasks) return false;
    const [view, now] = [this.#store.view(), this.#loop.now()];
    this.#loop.write(held.map(({ id }) => controlRollout(view, id, "promote", now).group));
    yield;
    return true;
  }

  result(): Rehearsal {
    return {
      view: this.#store.view(),
      created: this.#created,
      changed: this.#changed,
      waitReasons: this.#waitReasons,
      explanations: this.#loop.explanations,
      shortened: this.#shortened,
      undone: this.#undone,
    };
  }

  #services(): readonly Service[] {
    return [...this.#store.view().table("services").all()];
  }

  #record(change: Change): void {
    if (change.table === "services" && change.after !== null) {
      const { before, after: service } = change;
      // A service that only follows the rollback of its dependency has not failed itself.
      const isFollower = service.updateStatus?.wasHeld === true && service.failedSteps == null;
      if (before?.specVersion !== service.specVersion && !isFollower) this.#undone.add(service.id);
      // Canaries that wait for a blocked node renew their deadline forever, which is no progress.
      const hasAdvanced =
        before?.specVersion !== service.specVersion ||
        before.updateStatus?.message !== service.updateStatus?.message;
      if (hasAdvanced) this.#progressAt = this.#loop.now();
    }
    if (change.table !== "tasks") return;
    this.#progressAt = this.#loop.now();
    const { before } = change;
    // The pending tasks of a removed service are deleted without being stopped first.
    const task =
      change.after ?? (before && isLive(before) ? { ...before, desired: "remove" as const } : null);
    if (task === null) return;
    if (before !== null && !this.#created.has(task.id)) {
      this.#changed.set(task.id, task);
      return;
    }
    this.#created.set(task.id, task);
    const { state, error } = task.status;
    if (state === "assigned") this.#waitReasons.delete(task.id);
    else if (isBefore(state, "assigned") && error !== null) this.#waitReasons.set(task.id, error);
  }
}
