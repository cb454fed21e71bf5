/** Writes rows for sessions: batches writes that come close together, and retries a conflict on the fresh row. */
import { AssertionError } from "../../lib/assert.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Action, Proposer, Store, View } from "../../store/types.ts";
import {
  writeQuietMs,
  writeRetryMs,
  writesInFlightMax,
  writesPerProposalMax,
  writeWindowMs,
} from "./limits.ts";

/** A write of one row, decided when it is proposed; null: nothing is left to write. */
export type Write = (view: View) => Action | null;

export interface RowWriter {
  /** Writes `key` with `write`, instead of what was waiting for that key. `done` is called once it is stored, or needs not be. */
  write(key: string, write: Write, done: () => void): void;
  /** Whether a write of `key` waits or is under way. */
  isPending(key: string): boolean;
  /** Forgets everything; nothing is called any more. */
  stop(): void;
}

export interface RowWriterParts {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly log: Log;
}

interface Waiting {
  readonly key: string;
  readonly write: Write;
  readonly done: () => void;
}

export function createRowWriter({ store, proposer, clock, log }: RowWriterParts): RowWriter {
  const waiting = new Map<string, Waiting>();
  const underWay = new Map<string, Waiting>();
  let inFlight = 0;
  /** Rows of one proposal: halved when they do not fit an entry, until nothing waits any more. */
  let rowsMax = writesPerProposalMax;
  let cancelAlarm: (() => void) | null = null;
  /** From then on a write is probably alone, and does not wait for others. */
  let quietFrom = clock.now();
  let stopped = false;

  function flushIn(delayMs: number): void {
    if (stopped || cancelAlarm !== null) return;
    cancelAlarm = clock.wakeAt(after(clock.now(), delayMs), () => {
      cancelAlarm = null;
      flush();
    });
  }

  /** Takes what waits, but for keys that are under way: their versions are about to change. */
  function flush(): void {
    while (!stopped && inFlight < writesInFlightMax) {
      const batch: Waiting[] = [];
      const actions: Action[] = [];
      const view = store.view();
      for (const one of waiting.values()) {
        if (batch.length === rowsMax) break;
        if (underWay.has(one.key)) continue;
        waiting.delete(one.key);
        const action = one.write(view);
        if (action === null) {
          one.done();
        } else {
          batch.push(one);
          actions.push(action);
        }
      }
      if (waiting.size === 0) rowsMax = writesPerProposalMax;
      if (batch.length === 0) return;
      send(batch, actions);
    }
  }

  function send(batch: readonly Waiting[], actions: readonly Action[]): void {
    inFlight += 1;
    quietFrom = after(clock.now(), writeQuietMs);
    for (const one of batch) underWay.set(one.key, one);
    proposer.propose(actions.map((action) => [action])).then(
      ({ results }) => {
        settle(batch, (index) => results[index]?.ok === true);
        flush();
      },
      (error: unknown) => {
        if (!(error instanceof ShoalError)) throw asBug(error);
        if (error.code === "invalid") rowsMax = Math.ceil(batch.length / 2);
        log.warn(
          { error: errorMessage(error), rows: batch.length },
          "statuses not stored; again soon",
        );
        settle(batch, () => false);
        flushIn(writeRetryMs);
      },
    );
  }

  function settle(batch: readonly Waiting[], isStored: (index: number) => boolean): void {
    inFlight -= 1;
    for (const [index, one] of batch.entries()) {
      underWay.delete(one.key);
      if (stopped) continue;
      if (isStored(index)) {
        // A newer write of this key waits: its `done` is called once it is stored.
        if (!waiting.has(one.key)) one.done();
      } else if (!waiting.has(one.key)) {
        waiting.set(one.key, one);
      }
    }
  }

  return {
    write(key, write, done) {
      if (stopped) return;
      waiting.set(key, { key, write, done });
      const isQuiet = clock.now() >= quietFrom;
      if (inFlight < writesInFlightMax) flushIn(isQuiet ? 0 : writeWindowMs);
    },
    isPending: (key) => waiting.has(key) || underWay.has(key),
    stop() {
      stopped = true;
      cancelAlarm?.();
      cancelAlarm = null;
      waiting.clear();
      underWay.clear();
    },
  };
}

function asBug(error: unknown): AssertionError {
  const bug = new AssertionError(
    `proposing statuses fails with a ShoalError: ${errorMessage(error)}`,
  );
  bug.cause = error;
  return bug;
}
