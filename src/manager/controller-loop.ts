/** Runs every controller on the leader: changes wake keys, keys are reconciled over one view, and what they decide is proposed together. */

import { AssertionError, assert } from "../lib/assert.ts";
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { eachInSteps, type Steps } from "../lib/steps.ts";
import { readPinned } from "../store/pinned-reads.ts";
import type { ActionGroup, Committed, Proposer, Store } from "../store/types.ts";
import type { Controller, Decision } from "./controller.ts";
import {
  entriesInFlightMax,
  groupsPerEntryMax,
  jsonBytesPerEntryMax,
  keysPerTurnMax,
  proposeRetryMs,
  sliceMsMax,
  turnMsMin,
} from "./loop-limits.ts";
import { createTimerQueue, type TimerQueue } from "./timer-queue.ts";

export interface ControllerLoopParts {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Asked in this order in each pass. */
  readonly controllers: readonly Controller[];
  /** Measures how long a pass has held the event loop, in milliseconds. The default is the clock. */
  readonly stopwatch?: () => number;
  /** A controller threw: a bug, and the loop has stopped. Left out, the error is thrown where nobody catches it, which ends the process. */
  readonly onBug?: (error: Error) => void;
}

export interface ControllerLoop {
  /** Begins to lead: call it once all entries of earlier terms are applied here. */
  start(): void;
  /** Stops leading: drops all keys, timers and answers that are still to come. May be started again. */
  stop(): void;
  /** Nothing to look at now and nothing under way; timers may be set. */
  isIdle(): boolean;
}

/** One key of one controller, and its state in the queue. */
interface Work {
  readonly controller: Controller;
  readonly key: string;
  /** It waits for its turn. */
  ready: boolean;
  /** Its entries under way: it is not reconciled before they are applied, or it would decide the same again. */
  inFlight: number;
  /** Something changed while it was under way. */
  again: boolean;
}

interface Entry {
  readonly groups: ActionGroup[];
  /** The key that decided each group. */
  readonly owners: Work[];
  bytes: number;
}

/** A loop that does nothing until it is started. All it does follows from its parts: the same clock and chance give the same entries. */
export function createControllerLoop(parts: ControllerLoopParts): ControllerLoop {
  const { store, clock, log } = parts;
  let run: Leadership | null = null;
  return {
    start() {
      assert(run === null, "a controller loop is started once");
      run = new Leadership(parts);
      log.debug({ index: store.view().index, at: clock.now() }, "controllers started");
    },
    stop() {
      run?.end();
      run = null;
    },
    isIdle: () => run === null || run.isIdle(),
  };
}

/** The loop's state during one term of leadership. */
class Leadership {
  readonly #parts: ControllerLoopParts;
  readonly #works: ReadonlyMap<Controller, Map<string, Work>>;
  readonly #ready: ReadonlyMap<Controller, Set<Work>>;
  readonly #timers: TimerQueue<Work>;
  readonly #unwatch: () => void;
  readonly #queued: Entry[] = [];
  readonly #retries = new Set<() => void>();
  /** Keys of one change beyond `keysPerTurnMax`, last first. They are woken a part at a time. */
  readonly #deferred: { readonly controller: Controller; readonly keys: string[] }[] = [];
  readonly #stopwatch: () => number;
  /** The pass that is paused until the next turn of the event loop. */
  #paused: Steps | null = null;
  /** False until the first pass has asked every controller for its keys. */
  #hasStarted = false;
  #inFlight = 0;
  #passScheduled = false;
  /** The latest pass left keys for the next one. */
  #isCutShort = false;
  #ended = false;

  constructor(parts: ControllerLoopParts) {
    this.#parts = parts;
    this.#stopwatch = parts.stopwatch ?? (() => monotonic(parts.clock).now());
    this.#works = new Map(parts.controllers.map((controller) => [controller, new Map()]));
    this.#ready = new Map(parts.controllers.map((controller) => [controller, new Set()]));
    this.#timers = createTimerQueue(parts.clock, (work) => this.#wake(work));
    this.#unwatch = parts.store.watch((committed) => this.#observe(committed));
    this.#schedulePass();
  }

  end(): void {
    this.#ended = true;
    this.#unwatch();
    this.#timers.clear();
    for (const cancel of this.#retries) cancel();
    this.#retries.clear();
    this.#queued.length = 0;
    this.#paused?.return();
  }

  isIdle(): boolean {
    if (this.#inFlight > 0 || this.#queued.length > 0 || this.#retries.size > 0) return false;
    if (!this.#hasStarted || this.#paused !== null || this.#deferred.length > 0) return false;
    return !this.#hasReadyKeys();
  }

  #observe(committed: Committed): void {
    const view = this.#parts.store.view();
    for (const controller of this.#parts.controllers) {
      try {
        for (const change of committed.changes) {
          this.#wakeKeys(controller, controller.keysForChange(change, view));
        }
      } catch (error) {
        this.#die(`keys of controller ${controller.name} at index ${view.index}`, error);
        return;
      }
    }
  }

  #wakeKeys(controller: Controller, all: Iterable<string>): void {
    let woken = 0;
    const keys: string[] = [];
    for (const key of all) {
      if (woken++ < keysPerTurnMax) this.#wake(this.#workOf(controller, key));
      else keys.push(key);
    }
    if (keys.length > 0) this.#deferred.push({ controller, keys: keys.reverse() });
  }

  #wakeDeferred(): void {
    const [first] = this.#deferred;
    if (first === undefined) return;
    const room = keysPerTurnMax - (this.#ready.get(first.controller)?.size ?? 0);
    if (room > 0) this.#wakeKeys(first.controller, first.keys.splice(-room).reverse());
    if (first.keys.length === 0) this.#deferred.shift();
  }

  #workOf(controller: Controller, key: string): Work {
    const works = this.#works.get(controller);
    assert(works !== undefined, `controller ${controller.name} is one of the loop's`);
    const found = works.get(key);
    if (found !== undefined) return found;
    const work: Work = { controller, key, ready: false, inFlight: 0, again: false };
    works.set(key, work);
    return work;
  }

  #wake(work: Work): void {
    if (this.#ended || work.ready) return;
    if (work.inFlight > 0) {
      work.again = true;
      return;
    }
    work.ready = true;
    this.#ready.get(work.controller)?.add(work);
    this.#schedulePass();
  }

  /** Schedules a pass as a microtask, so that changes of one turn are reconciled together. */
  #schedulePass(): void {
    if (this.#passScheduled || this.#ended) return;
    this.#passScheduled = true;
    queueMicrotask(() => {
      this.#passScheduled = false;
      if (this.#ended) return;
      this.#send();
      const hasRoom = this.#queued.length === 0 && this.#inFlight < entriesInFlightMax;
      if (this.#paused !== null || hasRoom) this.#runSlice();
    });
  }

  /** Runs a pass until it ends or has used up its time. No other pass starts while one is paused. */
  #runSlice(): void {
    const pass = this.#paused ?? this.#pass();
    this.#paused = null;
    // Keys that are woken during the slice must not schedule the next slice in this turn.
    this.#passScheduled = true;
    const began = this.#stopwatch();
    let isDone = false;
    do isDone = pass.next().done === true;
    while (!isDone && this.#stopwatch() - began < sliceMsMax);
    if (this.#ended) return void pass.return();
    this.#send();
    if (!isDone) this.#paused = pass;
    this.#passScheduled = false;
    if (!isDone || this.#isCutShort || this.#deferred.length > 0) this.#continueNextTurn();
    // A key may have become ready after the pass had left its controller.
    else if (this.#hasReadyKeys()) this.#schedulePass();
  }

  #hasReadyKeys(): boolean {
    return [...this.#ready.values()].some((works) => works.size > 0);
  }

  #continueNextTurn(): void {
    const { clock } = this.#parts;
    // A timer, because a microtask would come before any socket is read.
    this.#passScheduled = true;
    clock.wakeAt(clock.now(), () => {
      this.#passScheduled = false;
      this.#schedulePass();
    });
  }

  /** Reconciles the keys that are ready and queues what they decide. */
  *#pass(): Steps {
    if (!this.#hasStarted) {
      for (const controller of this.#parts.controllers) {
        this.#wakeKeys(controller, controller.keysAtStart(this.#parts.store.view()));
        yield;
      }
      this.#hasStarted = true;
    }
    this.#wakeDeferred();
    const began = this.#stopwatch();
    this.#isCutShort = false;
    for (const controller of this.#parts.controllers) {
      // Cheap keys get as much time as the expensive ones before them, which would otherwise starve them.
      yield* this.#reconcileReady(controller, Math.max(turnMsMin, this.#stopwatch() - began));
      if (this.#ended) return;
    }
  }

  /** Gives one controller its turn. The turn is limited, so that tasks are placed while more are being created. */
  *#reconcileReady(controller: Controller, turnMs: number): Steps {
    const ready = this.#ready.get(controller);
    assert(ready !== undefined, `controller ${controller.name} has its keys`);
    const began = this.#stopwatch();
    let looks = 0;
    for (const work of ready) {
      if (looks >= keysPerTurnMax || (looks > 0 && this.#stopwatch() - began >= turnMs)) {
        this.#isCutShort = true;
        return;
      }
      looks += 1;
      ready.delete(work);
      work.ready = false;
      // While the key counts as in flight, a change during a pause causes another reconciliation afterwards.
      work.inFlight += 1;
      const decision = yield* this.#reconcile(work);
      if (decision === null) return;
      this.#timers.set(work, decision.requeueAt);
      yield* eachInSteps(decision.groups, (group) => this.#enqueue(work, group));
      this.#release(work, false);
      yield;
    }
  }

  *#reconcile({ controller, key }: Work): Steps<Decision | null> {
    const { store, clock, random } = this.#parts;
    const view = store.view();
    const now = clock.now();
    const inSteps = controller.reconcileInSteps?.bind(controller);
    try {
      if (inSteps === undefined) return controller.reconcile(key, view, now, random);
      return yield* readPinned(store, (pinned) => inSteps(key, pinned, now, random));
    } catch (error) {
      this.#die(`controller ${controller.name} reconciles ${key} at index ${view.index}`, error);
      return null;
    }
  }

  /** Packs a group into an entry behind those that wait already; a key's groups stay in their order. */
  #enqueue(work: Work, group: ActionGroup): void {
    const bytes = JSON.stringify(group).length;
    let entry = this.#queued.at(-1);
    const isFull =
      entry === undefined ||
      entry.groups.length >= groupsPerEntryMax ||
      entry.bytes + bytes > jsonBytesPerEntryMax;
    if (entry === undefined || isFull) {
      entry = { groups: [], owners: [], bytes: 0 };
      this.#queued.push(entry);
    }
    if (entry.owners.at(-1) !== work) work.inFlight += 1;
    entry.groups.push(group);
    entry.owners.push(work);
    entry.bytes += bytes;
  }

  /** Forgets a key without work or timer, since keys come and go with their rows. */
  #forgetIfIdle(work: Work): void {
    if (work.inFlight > 0 || work.ready || this.#timers.has(work)) return;
    this.#works.get(work.controller)?.delete(work.key);
  }

  #send(): void {
    while (this.#inFlight < entriesInFlightMax) {
      const entry = this.#queued.shift();
      if (entry === undefined) return;
      this.#inFlight += 1;
      this.#parts.proposer.propose(entry.groups).then(
        (committed) => this.#settled(entry, committed),
        (error: unknown) => this.#refused(entry, error),
      );
    }
  }

  #settled(entry: Entry, committed: Committed): void {
    if (this.#ended) return;
    this.#inFlight -= 1;
    const conflicted = new Set<Work>();
    for (const [index, owner] of entry.owners.entries()) {
      if (committed.results[index]?.ok !== true) conflicted.add(owner);
    }
    for (const owner of new Set(entry.owners)) this.#release(owner, conflicted.has(owner));
    this.#schedulePass();
  }

  #refused(entry: Entry, error: unknown): void {
    if (this.#ended) return;
    this.#inFlight -= 1;
    if (!(error instanceof ShoalError)) {
      this.#die("proposing what the controllers decided", error);
      return;
    }
    this.#parts.log.warn(
      { error: errorMessage(error), groups: entry.groups.length },
      "the controllers' entry was not committed; deciding again",
    );
    const cancel = this.#parts.clock.wakeAt(after(this.#parts.clock.now(), proposeRetryMs), () => {
      this.#retries.delete(cancel);
      for (const owner of new Set(entry.owners)) this.#release(owner, true);
    });
    this.#retries.add(cancel);
    this.#schedulePass();
  }

  #release(work: Work, requeue: boolean): void {
    work.inFlight -= 1;
    assert(work.inFlight >= 0, `key ${work.key} is under way as often as it was sent`);
    if (requeue) work.again = true;
    if (work.inFlight > 0) return;
    if (work.again) {
      work.again = false;
      this.#wake(work);
    } else {
      this.#forgetIfIdle(work);
    }
  }

  #die(what: string, error: unknown): void {
    this.end();
    const bug = new AssertionError(`${what}: ${errorMessage(error)}`);
    bug.cause = error;
    if (this.#parts.onBug === undefined) throw bug;
    this.#parts.onBug(bug);
  }
}
