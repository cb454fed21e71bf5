/**
 * Runs the controllers on a private store, with a clock that jumps from one timer to the next. As in
 * controller-loop.ts, all controllers of a pass read the same rows, and a conflict repeats the key.
 * Unlike there, no decision depends on how long the work takes.
 */
import { after, type Clock, type InstantMs, laterInstant } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { ActionGroup, GroupResult, Store } from "../../store/types.ts";
import { type Controller, reconcileInSteps } from "../common/controller.ts";
import { createControllers } from "../controllers.ts";
import { mergePass } from "../merged-pass.ts";
import { enforcerController } from "../orchestrator/enforcer.ts";
import { isRebalanceInProgress, rebalanceController } from "../placement/rebalance.ts";

/** Fewer than in an entry of the leader, so that applying them fits into a time slice. */
const groupsPerEntry = 128;
/** Once nothing has changed for this long, a controller that only polls runs at this interval. */
const idlePollMs = 30_000;

interface Queue {
  readonly controller: Controller;
  readonly ready: Set<string>;
  readonly timers: Map<string, InstantMs>;
}

/** Returns the write of a node, or null if it has nothing to report any longer. */
export type Report = () => ActionGroup | null;

export class SimulatedLoop {
  readonly explanations: Map<string, string> = new Map();
  readonly #store: Store;
  readonly #random: Random;
  readonly #queues: readonly Queue[];
  readonly #reports = new Map<InstantMs, Report[]>();
  #now: InstantMs;
  #isPollingSlowly = false;

  constructor(store: Store, now: InstantMs, random: Random) {
    this.#store = store;
    this.#now = now;
    this.#random = random;
    const clock: Clock = {
      now: () => this.#now,
      wakeAt() {
        throw new Error("a controller requests its next run in its decision, and sets no timer");
      },
    };
    this.#queues = createControllers(store.view(), clock, () => new Set())
      .filter(({ followsCalendar }) => followsCalendar !== true)
      .map((controller) => ({ controller, ready: new Set(), timers: new Map() }));
    store.watch(({ changes }) => {
      const view = store.view();
      for (const { controller, ready } of this.#queues) {
        for (const change of changes) {
          for (const key of controller.keysForChange(change, view)) ready.add(key);
        }
      }
    });
  }

  now(): InstantMs {
    return this.#now;
  }

  /** Queues every key once, which restores the timers that the leader has in its memory. */
  *start(hasNewLeader: boolean): Steps {
    for (const { controller, ready } of this.#queues) {
      // The enforcer has no timers, and at its start it rejects tasks that the current leader keeps.
      if (controller === enforcerController && !hasNewLeader) continue;
      // The current leader leaves uneven services alone until a node joins or returns.
      if (controller === rebalanceController && !hasNewLeader) {
        if (!(yield* isRebalanceInProgress(this.#store.view()))) continue;
      }
      yield* eachInSteps(controller.keysAtStart(this.#store.view()), (key) => ready.add(key));
      yield;
    }
  }

  write(groups: readonly ActionGroup[]): readonly GroupResult[] {
    const body = { proposalId: "rehearsal", at: this.#now, groups };
    return this.#store.apply(this.#store.view().index + 1, body).results;
  }

  /** The reports that are due at the same time are all stored before the next pass. */
  reportAfter(delayMs: number, report: Report): void {
    const at = after(this.#now, delayMs);
    const reports = this.#reports.get(at);
    if (reports === undefined) this.#reports.set(at, [report]);
    else reports.push(report);
  }

  /** Moves the clock forward. What becomes due meanwhile happens in the next `advance`. */
  skip(durationMs: number): void {
    this.#now = after(this.#now, durationMs);
  }

  hasWork(): boolean {
    return this.#queues.some(({ ready }) => ready.size > 0);
  }

  /** Reconciles the keys that are ready, and then applies the decisions. */
  *pass(): Steps {
    const [view, now] = [this.#store.view(), this.#now];
    const decided: { readonly group: ActionGroup; readonly retry: () => void }[] = [];
    for (const { controller, ready, timers } of this.#queues) {
      for (const key of ready) {
        ready.delete(key);
        const { groups, requeueAt, explanations } = yield* reconcileInSteps(
          controller,
          key,
          view,
          now,
          this.#random,
        );
        const retry = () => ready.add(key);
        yield* eachInSteps(groups, (group) => decided.push({ group, retry }));
        for (const [id, text] of explanations ?? []) this.explanations.set(id, text);
        const isPoll = this.#isPollingSlowly && groups.length === 0;
        if (requeueAt === null) timers.delete(key);
        else
          timers.set(
            key,
            isPoll && requeueAt - now < idlePollMs / 2 ? after(now, idlePollMs) : requeueAt,
          );
        yield;
      }
    }
    const merged = yield* mergePass(
      decided.map(({ group }) => group),
      this.#queues.map(({ controller }) => controller),
      { view, now, random: this.#random },
    );
    if (merged !== null && this.write([merged.group]).every(({ ok }) => ok)) {
      for (const position of merged.conflicts) decided[position]?.retry();
      this.#isPollingSlowly = false;
      return;
    }
    for (let start = 0; start < decided.length; start += groupsPerEntry) {
      const entry = decided.slice(start, start + groupsPerEntry);
      for (const [index, { ok }] of this.write(entry.map(({ group }) => group)).entries()) {
        if (!ok) entry[index]?.retry();
      }
      this.#isPollingSlowly = false;
      yield;
    }
  }

  /** Returns the time of the next timer or report, or null if there is none. */
  nextTime(): InstantMs | null {
    let next = Number.POSITIVE_INFINITY;
    for (const at of this.#reports.keys()) next = Math.min(next, at);
    for (const { timers } of this.#queues)
      for (const at of timers.values()) next = Math.min(next, at);
    return Number.isFinite(next) ? (next as InstantMs) : null;
  }

  /** Moves the clock to `nextTime`, and stores the reports that are due then. */
  *advance(progressAt: InstantMs): Steps {
    const dueAt = this.nextTime() ?? this.#now;
    const reports = this.#reports.get(dueAt) ?? [];
    this.#reports.delete(dueAt);
    const now = laterInstant(dueAt, this.#now);
    this.#now = now;
    this.#isPollingSlowly = reports.length === 0 && now - progressAt >= idlePollMs;
    for (const { ready, timers } of this.#queues) {
      for (const [key, at] of timers) if (at <= now && timers.delete(key)) ready.add(key);
    }
    for (let start = 0; start < reports.length; start += groupsPerEntry) {
      const entry = reports.slice(start, start + groupsPerEntry);
      const groups = entry.map((report) => report() ?? []);
      for (const [index, { ok }] of this.write(groups).entries()) {
        // Two reports were about the same row.
        if (!ok) this.reportAfter(0, () => entry[index]?.() ?? null);
      }
      yield;
    }
    yield;
  }
}
