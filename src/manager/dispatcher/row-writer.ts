/**
 * Writes rows on behalf of sessions. It batches writes that arrive close together, and retries
 * conflicts with the latest row.
 */
import { AssertionError } from "../../lib/assert.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Action, Proposer, Store, View } from "../../store/types.ts";
import {
  writeIdleMs,
  writeRetryMs,
  writesInFlightMax,
  writesPerProposalMax,
  writeWindowMs,
} from "./limits.ts";

/**
 * Computes the write for one row when it is proposed. Returns null if there is nothing to write.
 */
export type Write = (view: View) => Action | null;

export interface RowWriter {
  /**
   * Queues a write for `key`, replacing any queued one. `done` is called once it is stored or turns
   * out to be unnecessary. The write counts as `weight` rows of a proposal.
   */
  write(key: string, write: Write, done: () => void, weight?: number): void;
  /** Returns whether a write for `key` is queued or in flight. */
  isPending(key: string): boolean;
  /** Drops all writes. No callback is called afterward. */
  stop(): void;
}

export interface RowWriterOptions {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly log: Log;
}

interface QueuedWrite {
  readonly key: string;
  readonly write: Write;
  readonly done: () => void;
  readonly weight: number;
}

export function createRowWriter({ store, proposer, clock, log }: RowWriterOptions): RowWriter {
  const queuedWrites = new Map<string, QueuedWrite>();
  const inFlightWrites = new Map<string, QueuedWrite>();
  let proposalsInFlight = 0;
  /**
   * The current limit of rows per proposal. It is halved when a proposal is too large, and reset
   * when the queue is empty.
   */
  let rowsMax = writesPerProposalMax;
  let cancelTimer: (() => void) | null = null;
  /** After this time, a write is probably isolated and is not delayed for batching. */
  let idleFrom = clock.now();
  let stopped = false;
  /** The last error that was logged since a write succeeded. */
  let loggedError = "";

  function scheduleFlush(delayMs: number): void {
    if (stopped || cancelTimer !== null) return;
    cancelTimer = clock.wakeAt(after(clock.now(), delayMs), () => {
      cancelTimer = null;
      flush();
    });
  }

  /**
   * Proposes the queued writes. It skips keys that are in flight, because their versions are about
   * to change.
   */
  function flush(): void {
    while (!stopped && proposalsInFlight < writesInFlightMax) {
      const batch: QueuedWrite[] = [];
      const actions: Action[] = [];
      const view = store.view();
      let weight = 0;
      for (const queued of queuedWrites.values()) {
        if (batch.length === rowsMax || weight >= writesPerProposalMax) break;
        if (inFlightWrites.has(queued.key)) continue;
        queuedWrites.delete(queued.key);
        const action = queued.write(view);
        if (action === null) {
          queued.done();
        } else {
          weight += queued.weight;
          batch.push(queued);
          actions.push(action);
        }
      }
      if (queuedWrites.size === 0) rowsMax = writesPerProposalMax;
      if (batch.length === 0) return;
      send(batch, actions);
    }
  }

  function send(batch: readonly QueuedWrite[], actions: readonly Action[]): void {
    proposalsInFlight += 1;
    idleFrom = after(clock.now(), writeIdleMs);
    for (const queued of batch) inFlightWrites.set(queued.key, queued);
    proposer.propose(actions.map((action) => [action])).then(
      ({ results }) => {
        loggedError = "";
        settle(batch, (index) => results[index]?.ok === true);
        flush();
      },
      (error: unknown) => {
        if (!(error instanceof ShoalError)) throw toAssertionError(error);
        if (error.code === "invalid") rowsMax = Math.ceil(batch.length / 2);
        if (errorMessage(error) !== loggedError) {
          loggedError = errorMessage(error);
          log.warn(
            { error: loggedError, rows: batch.length },
            "failed to store statuses; retrying",
          );
        }
        settle(batch, () => false);
        scheduleFlush(writeRetryMs);
      },
    );
  }

  function settle(batch: readonly QueuedWrite[], isStored: (index: number) => boolean): void {
    proposalsInFlight -= 1;
    for (const [index, queued] of batch.entries()) {
      inFlightWrites.delete(queued.key);
      if (stopped) continue;
      if (isStored(index)) {
        // If a newer write for this key is queued, its `done` is called instead.
        if (!queuedWrites.has(queued.key)) queued.done();
      } else if (!queuedWrites.has(queued.key)) {
        queuedWrites.set(queued.key, queued);
      }
    }
  }

  return {
    write(key, write, done, weight = 1) {
      if (stopped) return;
      queuedWrites.set(key, { key, write, done, weight });
      const isIdle = clock.now() >= idleFrom;
      if (proposalsInFlight < writesInFlightMax) scheduleFlush(isIdle ? 0 : writeWindowMs);
    },
    isPending: (key) => queuedWrites.has(key) || inFlightWrites.has(key),
    stop() {
      stopped = true;
      cancelTimer?.();
      cancelTimer = null;
      queuedWrites.clear();
      inFlightWrites.clear();
    },
  };
}

function toAssertionError(error: unknown): AssertionError {
  const bug = new AssertionError(
    `proposing statuses failed with an unexpected error: ${errorMessage(error)}`,
  );
  bug.cause = error;
  return bug;
}
