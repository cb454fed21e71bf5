/**
 * Runs all controllers on the leader. Changes queue keys, the controllers reconcile those keys, and
 * their decisions are proposed in batches.
 */

import { AssertionError, assert } from "../lib/assert.ts";
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { eachInSteps, type Steps } from "../lib/steps.ts";
import { readPinned } from "../store/pinned-reads.ts";
import type { ActionGroup, Committed, Proposer, Store } from "../store/types.ts";
import type { Controller, Decision } from "./common/controller.ts";
import {
  entriesInFlightMax,
  groupsPerEntryMax,
  jsonBytesPerEntryMax,
  keysPerTurnMax,
  mergeMsMax,
  proposeRetryMs,
  refusedRetryMs,
  sliceMsMax,
  turnMsMin,
} from "./loop-limits.ts";
import { createsTask, type MergedPass, mergePass } from "./merged-pass.ts";
import { changesOnlyRoundTrip } from "./round-trip-changes.ts";
import { createTimerQueue, type TimerQueue } from "./timer-queue.ts";

export interface ControllerLoopOptions {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Returns false for a write that is refused at present. Its key is reconciled again later. */
  readonly admits?: (group: ActionGroup) => boolean;
  /** The controllers, in the order in which each pass runs them. */
  readonly controllers: readonly Controller[];
  /**
   * Measures how long a pass has blocked the event loop, in milliseconds. It defaults to the clock.
   */
  readonly stopwatch?: () => number;
  /**
   * Called when a controller throws, after the loop has stopped. If it is absent, the error is
   * uncaught and terminates the process.
   */
  readonly onBug?: (error: Error) => void;
}

export interface ControllerLoop {
  /**
   * Starts the controllers. Call it after all entries of earlier terms have been applied locally.
   */
  start(): void;
  /**
   * Stops the controllers and drops all keys, timers and pending results. The loop can be started
   * again.
   */
  stop(): void;
  /** Returns whether no key is queued and no entry is in flight. Timers may still be set. */
  isIdle(): boolean;
}

/** One key of one controller, and its state in the queue. */
interface WorkItem {
  readonly controller: Controller;
  readonly key: string;
  /** True if the key is queued for reconciliation. */
  ready: boolean;
  /**
   * The number of the key's entries in flight. The key is not reconciled until they are applied, or
   * it would repeat the same decision.
   */
  inFlight: number;
  /** True if the key changed while it was in flight. */
  dirty: boolean;
}

interface Entry {
  readonly groups: ActionGroup[];
  /** The key that produced each group. All of them have produced the one group of a merged entry. */
  readonly owners: WorkItem[];
  bytes: number;
  readonly isMerged?: true;
}

/**
 * Creates a stopped loop. It is deterministic, so the same clock and random source produce the same
 * entries.
 */
export function createControllerLoop(options: ControllerLoopOptions): ControllerLoop {
  const { store, clock, log } = options;
  let leadership: Leadership | null = null;
  return {
    start() {
      assert(leadership === null, "a controller loop is started once");
      leadership = new Leadership(options);
      log.debug({ index: store.view().index, at: clock.now() }, "controllers started");
    },
    stop() {
      leadership?.end();
      leadership = null;
    },
    isIdle: () => leadership === null || leadership.isIdle(),
  };
}

/** The loop's state during one term of leadership. */
class Leadership {
  readonly #options: ControllerLoopOptions;
  readonly #workItems: ReadonlyMap<Controller, Map<string, WorkItem>>;
  readonly #ready: ReadonlyMap<Controller, Set<WorkItem>>;
  readonly #timers: TimerQueue<WorkItem>;
  readonly #unwatch: () => void;
  readonly #queuedEntries: Entry[] = [];
  readonly #retries = new Set<() => void>();
  /**
   * When a change affects more than `keysPerTurnMax` keys, the remaining keys are stored here in
   * reverse order. They are queued in batches.
   */
  readonly #deferred: { readonly controller: Controller; readonly keys: string[] }[] = [];
  readonly #stopwatch: () => number;
  /** The pass that is paused until the next event loop iteration. */
  #pausedPass: Steps | null = null;
  /** False until the first pass has asked every controller for its keys. */
  #hasStarted = false;
  #inFlight = 0;
  /** Until when the running pass may keep back an entry to merge it. Null if it must not merge. */
  #mergeDeadline: number | null = null;
  /**
   * No pass starts while a merged entry is in flight, because it could not place its tasks. After a
   * merged entry has failed, the next pass is not merged, so that one contended row holds up no other.
   */
  #lastMerge: "in-flight" | "failed" | null = null;
  /** True if an entry in flight may have been applied, although its result has not arrived yet. */
  #expectsResult = false;
  #cancelResultWait: (() => void) | null = null;
  #passScheduled = false;
  /** True if the latest pass left keys for the next one. */
  #hasLeftoverKeys = false;
  #ended = false;

  constructor(options: ControllerLoopOptions) {
    this.#options = options;
    this.#stopwatch = options.stopwatch ?? (() => monotonic(options.clock).now());
    this.#workItems = new Map(options.controllers.map((controller) => [controller, new Map()]));
    this.#ready = new Map(options.controllers.map((controller) => [controller, new Set()]));
    this.#timers = createTimerQueue(options.clock, (item) => this.#markReady(item));
    this.#unwatch = options.store.watch((committed) => this.#observe(committed));
    this.#schedulePass();
  }

  end(): void {
    this.#ended = true;
    this.#unwatch();
    this.#timers.clear();
    this.#endResultWait();
    for (const cancel of this.#retries) cancel();
    this.#retries.clear();
    this.#queuedEntries.length = 0;
    this.#pausedPass?.return();
  }

  isIdle(): boolean {
    if (this.#inFlight > 0 || this.#queuedEntries.length > 0 || this.#retries.size > 0)
      return false;
    if (!this.#hasStarted || this.#pausedPass !== null || this.#deferred.length > 0) return false;
    return !this.#hasReadyKeys();
  }

  #observe(committed: Committed): void {
    const view = this.#options.store.view();
    this.#expectsResult = this.#inFlight > 0;
    const changes = committed.changes.filter((change) => !changesOnlyRoundTrip(change));
    for (const controller of this.#options.controllers) {
      try {
        for (const change of changes) {
          this.#markKeysReady(controller, controller.keysForChange(change, view));
        }
      } catch (error) {
        this.#fail(
          `computing the keys of controller ${controller.name} at index ${view.index}`,
          error,
        );
        return;
      }
    }
  }

  #markKeysReady(controller: Controller, allKeys: Iterable<string>): void {
    let keyCount = 0;
    const keys: string[] = [];
    for (const key of allKeys) {
      if (keyCount++ < keysPerTurnMax) this.#markReady(this.#getWorkItem(controller, key));
      else keys.push(key);
    }
    if (keys.length > 0) this.#deferred.push({ controller, keys: keys.reverse() });
  }

  #markDeferredKeysReady(): void {
    const [first] = this.#deferred;
    if (first === undefined) return;
    const availableKeys = keysPerTurnMax - (this.#ready.get(first.controller)?.size ?? 0);
    if (availableKeys > 0)
      this.#markKeysReady(first.controller, first.keys.splice(-availableKeys).reverse());
    if (first.keys.length === 0) this.#deferred.shift();
  }

  #getWorkItem(controller: Controller, key: string): WorkItem {
    const items = this.#workItems.get(controller);
    assert(items !== undefined, `controller ${controller.name} is registered with the loop`);
    const found = items.get(key);
    if (found !== undefined) return found;
    const item: WorkItem = { controller, key, ready: false, inFlight: 0, dirty: false };
    items.set(key, item);
    return item;
  }

  #markReady(item: WorkItem): void {
    if (this.#ended || item.ready) return;
    if (item.inFlight > 0) {
      item.dirty = true;
      return;
    }
    item.ready = true;
    this.#ready.get(item.controller)?.add(item);
    this.#schedulePass();
  }

  /**
   * Schedules a pass as a microtask, so that changes from the same event loop iteration are
   * reconciled together.
   */
  #schedulePass(): void {
    if (this.#passScheduled || this.#ended) return;
    this.#passScheduled = true;
    queueMicrotask(() => {
      this.#passScheduled = false;
      if (this.#ended) return;
      this.#proposeQueuedEntries();
      const hasRoom =
        this.#queuedEntries.length === 0 &&
        this.#inFlight < entriesInFlightMax &&
        this.#lastMerge !== "in-flight";
      if (this.#pausedPass !== null) this.#runSlice();
      else if (hasRoom && this.#expectsResult) this.#awaitResult();
      else if (hasRoom) this.#runSlice();
    });
  }

  /**
   * Delays a pass until the result arrives or this event loop iteration ends. The keys of an applied
   * entry would otherwise be overtaken by those of a later one.
   */
  #awaitResult(): void {
    const { clock } = this.#options;
    this.#cancelResultWait ??= clock.wakeAt(clock.now(), () => {
      this.#endResultWait();
      this.#schedulePass();
    });
  }

  #endResultWait(): void {
    this.#cancelResultWait?.();
    this.#cancelResultWait = null;
    this.#expectsResult = false;
  }

  /** Runs a pass until it ends or has used up its time. No other pass starts while one is paused. */
  #runSlice(): void {
    const pass = this.#pausedPass ?? this.#runPass();
    this.#pausedPass = null;
    // Keys that are queued during the slice must not start another slice in this event loop
    // iteration.
    this.#passScheduled = true;
    const startedAt = this.#stopwatch();
    let isDone = false;
    do isDone = pass.next().done === true;
    while (!isDone && this.#stopwatch() - startedAt < sliceMsMax);
    if (this.#ended) return void pass.return();
    this.#proposeQueuedEntries();
    if (!isDone) this.#pausedPass = pass;
    this.#passScheduled = false;
    if (!isDone || this.#hasLeftoverKeys || this.#deferred.length > 0) this.#continueNextTurn();
    // A key may have become ready after the pass had finished with that key's controller.
    else if (this.#hasReadyKeys()) this.#schedulePass();
  }

  #hasReadyKeys(): boolean {
    return [...this.#ready.values()].some((items) => items.size > 0);
  }

  #continueNextTurn(): void {
    const { clock } = this.#options;
    // Use a timer, because a microtask would run before any socket I/O.
    this.#passScheduled = true;
    clock.wakeAt(clock.now(), () => {
      this.#passScheduled = false;
      this.#schedulePass();
    });
  }

  /** Reconciles the ready keys and queues their decisions. */
  *#runPass(): Steps {
    if (!this.#hasStarted) {
      for (const controller of this.#options.controllers) {
        const { store } = this.#options;
        const inSteps = controller.keysAtStartInSteps?.bind(controller);
        const keys = inSteps
          ? yield* readPinned(store, inSteps)
          : controller.keysAtStart(store.view());
        this.#markKeysReady(controller, keys);
        yield;
      }
      this.#hasStarted = true;
    }
    this.#markDeferredKeysReady();
    const startedAt = this.#stopwatch();
    this.#hasLeftoverKeys = false;
    this.#mergeDeadline = this.#mayMerge() ? startedAt + mergeMsMax : null;
    this.#lastMerge = null;
    for (const controller of this.#options.controllers) {
      // Give each controller as much time as the earlier controllers used in this pass, so that
      // slow controllers cannot starve fast ones.
      yield* this.#reconcileReady(controller, Math.max(turnMsMin, this.#stopwatch() - startedAt));
      if (this.#ended) return;
    }
    yield* this.#mergeHeldEntry();
    this.#mergeDeadline = null;
  }

  /** A draft lacks the entries in flight, so their addresses and room would be given out twice. */
  #mayMerge(): boolean {
    if (this.#lastMerge === "failed") return false;
    return this.#options.controllers
      .filter(({ readsDrafts }) => readsDrafts)
      .flatMap((controller) => [...(this.#workItems.get(controller)?.values() ?? [])])
      .every(({ inFlight }) => inFlight === 0);
  }

  /** Returns the only entry of the running pass, if it creates tasks and can still be merged. */
  #findHeldEntry(): Entry | null {
    if (this.#mergeDeadline === null || this.#stopwatch() >= this.#mergeDeadline) return null;
    const [entry, second] = this.#queuedEntries;
    return second === undefined && entry?.groups.some(createsTask) ? entry : null;
  }

  *#mergeHeldEntry(): Steps {
    const { store, controllers, clock, random, admits = () => true } = this.#options;
    const entry = this.#findHeldEntry();
    if (entry === null) return;
    let merged: MergedPass | null;
    try {
      merged = yield* readPinned(store, (view) =>
        mergePass(entry.groups, controllers, { view, now: clock.now(), random }),
      );
    } catch (error) {
      return this.#fail(`placing the new tasks of a pass at index ${store.view().index}`, error);
    }
    // The entry was proposed as it is if the deadline has passed during a pause.
    if (merged === null || this.#queuedEntries[0] !== entry || !admits(merged.group)) return;
    const owners = new Set(entry.owners);
    for (const [position, owner] of entry.owners.entries()) {
      if (merged.conflicts.includes(position)) owner.dirty = true;
    }
    for (const { controller, key } of merged.keys) {
      const item = this.#getWorkItem(controller, key);
      if (!owners.has(item)) item.inFlight += 1;
      owners.add(item);
    }
    this.#queuedEntries[0] = {
      ...entry,
      groups: [merged.group],
      owners: [...owners],
      isMerged: true,
    };
    this.#lastMerge = "in-flight";
  }

  /**
   * Reconciles one controller's ready keys within a time budget. The budget lets the scheduler
   * place tasks while the orchestrator is still creating more.
   */
  *#reconcileReady(controller: Controller, budgetMs: number): Steps {
    const ready = this.#ready.get(controller);
    assert(ready !== undefined, `controller ${controller.name} has a set of ready keys`);
    const startedAt = this.#stopwatch();
    let reconciled = 0;
    for (const item of ready) {
      if (
        reconciled >= keysPerTurnMax ||
        (reconciled > 0 && this.#stopwatch() - startedAt >= budgetMs)
      ) {
        this.#hasLeftoverKeys = true;
        return;
      }
      reconciled += 1;
      ready.delete(item);
      item.ready = false;
      // Count the key as in flight, so that a change while the pass is paused causes another
      // reconciliation afterwards.
      item.inFlight += 1;
      const decision = yield* this.#reconcile(item);
      if (decision === null) return;
      const { admits = () => true, clock } = this.#options;
      let isRefused = false;
      this.#timers.set(item, decision.requeueAt);
      yield* eachInSteps(decision.groups, (group) => {
        if (admits(group)) this.#enqueue(item, group);
        else isRefused = true;
      });
      if (isRefused) this.#timers.set(item, after(clock.now(), refusedRetryMs));
      this.#release(item, false);
      yield;
    }
  }

  *#reconcile({ controller, key }: WorkItem): Steps<Decision | null> {
    const { store, clock, random } = this.#options;
    const view = store.view();
    const now = clock.now();
    const inSteps = controller.reconcileInSteps?.bind(controller);
    try {
      if (inSteps === undefined) return controller.reconcile(key, view, now, random);
      return yield* readPinned(store, (pinned) => inSteps(key, pinned, now, random));
    } catch (error) {
      this.#fail(
        `controller ${controller.name} failed to reconcile ${key} at index ${view.index}`,
        error,
      );
      return null;
    }
  }

  /**
   * Adds a group to the last queued entry or to a new one, which preserves the order of a key's
   * groups.
   */
  #enqueue(item: WorkItem, group: ActionGroup): void {
    const bytes = JSON.stringify(group).length;
    let entry = this.#queuedEntries.at(-1);
    const isFull =
      entry === undefined ||
      entry.groups.length >= groupsPerEntryMax ||
      entry.bytes + bytes > jsonBytesPerEntryMax;
    if (entry === undefined || isFull) {
      entry = { groups: [], owners: [], bytes: 0 };
      this.#queuedEntries.push(entry);
    }
    if (entry.owners.at(-1) !== item) item.inFlight += 1;
    entry.groups.push(group);
    entry.owners.push(item);
    entry.bytes += bytes;
  }

  /**
   * Drops a key that has no work and no timer, so that the keys of deleted rows do not accumulate.
   */
  #forgetIfIdle(item: WorkItem): void {
    if (item.inFlight > 0 || item.ready || this.#timers.has(item)) return;
    this.#workItems.get(item.controller)?.delete(item.key);
  }

  #proposeQueuedEntries(): void {
    if (this.#findHeldEntry() !== null) return;
    while (this.#inFlight < entriesInFlightMax) {
      const entry = this.#queuedEntries.shift();
      if (entry === undefined) return;
      // A draft would lack this part of the pass.
      this.#mergeDeadline = null;
      this.#inFlight += 1;
      this.#options.proposer.propose(entry.groups).then(
        (committed) => this.#onCommitted(entry, committed),
        (error: unknown) => this.#onProposalFailed(entry, error),
      );
    }
  }

  #onCommitted(entry: Entry, committed: Committed): void {
    if (this.#ended) return;
    this.#inFlight -= 1;
    this.#endResultWait();
    const conflicted = new Set<WorkItem>();
    for (const [index, owner] of entry.owners.entries()) {
      if (committed.results[entry.isMerged ? 0 : index]?.ok !== true) conflicted.add(owner);
    }
    if (entry.isMerged) this.#lastMerge = conflicted.size > 0 ? "failed" : null;
    for (const owner of new Set(entry.owners)) this.#release(owner, conflicted.has(owner));
    this.#schedulePass();
  }

  #onProposalFailed(entry: Entry, error: unknown): void {
    if (this.#ended) return;
    this.#inFlight -= 1;
    if (entry.isMerged) this.#lastMerge = null;
    if (!(error instanceof ShoalError)) {
      this.#fail("proposing the controllers' actions", error);
      return;
    }
    this.#options.log.warn(
      { error: errorMessage(error), groups: entry.groups.length },
      "the controllers' entry was not committed; reconciling again",
    );
    const cancel = this.#options.clock.wakeAt(
      after(this.#options.clock.now(), proposeRetryMs),
      () => {
        this.#retries.delete(cancel);
        for (const owner of new Set(entry.owners)) this.#release(owner, true);
      },
    );
    this.#retries.add(cancel);
    this.#schedulePass();
  }

  #release(item: WorkItem, requeue: boolean): void {
    item.inFlight -= 1;
    assert(item.inFlight >= 0, `key ${item.key} is not released more often than it was sent`);
    if (requeue) item.dirty = true;
    if (item.inFlight > 0) return;
    if (item.dirty) {
      item.dirty = false;
      this.#markReady(item);
    } else {
      this.#forgetIfIdle(item);
    }
  }

  #fail(operation: string, error: unknown): void {
    this.end();
    const bug = new AssertionError(`${operation}: ${errorMessage(error)}`);
    bug.cause = error;
    if (this.#options.onBug === undefined) throw bug;
    this.#options.onBug(bug);
  }
}
