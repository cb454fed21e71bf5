/**
 * A manager's linearizable reads. All reads in one event loop iteration share one round of the Raft
 * core.
 */
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { RaftCore } from "../raft/types.ts";
import { readRetryMs, readTimeoutMs } from "./limits.ts";
import { noLeaderText } from "./raft-proposals.ts";

export interface Reads {
  /**
   * Resolves when the local state contains everything that was committed at the time of the call.
   * Rejects with ShoalError("unavailable").
   */
  linearize(): Promise<void>;
  /** Resolves reads that the core has confirmed and whose entries are applied. */
  confirmed(readIds: readonly number[]): void;
  /** Sends the waiting reads to a new leader, without waiting for their next retry. */
  resend(): void;
  /** Closes the open round, so that later reads start a new one. */
  onTurnEnd(): void;
  rejectAll(error: ShoalError): void;
}

interface ReadRound {
  readonly callbacks: ((error: Error | null) => void)[];
  cancelTimer: () => void;
}

/**
 * Read IDs start at a random number, so that a late answer to an earlier process of this manager
 * matches no current read.
 */
const READ_ID_START_MAX: number = 2 ** 40;

/** Creates the read tracker for `core`. It calls `wake` after each call to the core. */
export function createReads(options: {
  readonly core: RaftCore;
  readonly clock: Clock;
  readonly random: Random;
  readonly wake: () => void;
  /** If absent, the timeout does not adapt. */
  readonly timeouts?: Timeouts;
}): Reads {
  const { core, clock, random, wake, timeouts } = options;
  const reads = new Map<number, ReadRound>();
  let nextReadId = 1 + random.below(READ_ID_START_MAX);
  /** The round that the core has not started yet, which more reads can join. */
  let openRound: ReadRound | null = null;

  function request(readId: number, read: ReadRound, deadline: InstantMs): void {
    core.readIndex(readId);
    read.cancelTimer = clock.wakeAt(after(clock.now(), readRetryMs), () => {
      if (!reads.has(readId)) return;
      // Resend a lost request with the same ID, because an answer to either request confirms the
      // read.
      if (clock.now() < deadline) {
        request(readId, read, deadline);
        return;
      }
      reads.delete(readId);
      for (const settle of read.callbacks) settle(failure("unavailable", noLeaderText));
    });
    wake();
  }

  return {
    linearize() {
      return new Promise<void>((resolve, reject) => {
        const settle = (error: Error | null): void => (error === null ? resolve() : reject(error));
        if (openRound !== null) {
          openRound.callbacks.push(settle);
          return;
        }
        const read: ReadRound = { callbacks: [settle], cancelTimer: () => {} };
        const readId = nextReadId;
        nextReadId += 1;
        reads.set(readId, read);
        openRound = read;
        request(readId, read, after(clock.now(), timeouts?.scaled(readTimeoutMs) ?? readTimeoutMs));
      });
    },
    confirmed(readIds) {
      for (const readId of readIds) {
        const read = reads.get(readId);
        if (read === undefined) continue;
        reads.delete(readId);
        read.cancelTimer();
        for (const settle of read.callbacks) settle(null);
      }
    },
    resend() {
      for (const readId of reads.keys()) core.readIndex(readId);
      if (reads.size > 0) wake();
    },
    onTurnEnd() {
      openRound = null;
    },
    rejectAll(error) {
      for (const read of reads.values()) {
        read.cancelTimer();
        for (const settle of read.callbacks) settle(error);
      }
      reads.clear();
      openRound = null;
    },
  };
}
