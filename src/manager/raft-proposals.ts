/**
 * Tracks pending writes. Each is sent to the leader, and resent until its entry is applied locally.
 */
import { after, type Clock, type InstantMs, monotonic } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { RaftCore } from "../raft/types.ts";
import type { ActionGroup, Committed } from "../store/types.ts";
import { encodeBody } from "../wire/codec.ts";
import {
  entryBytesMax,
  proposalsMax,
  proposeResendMs,
  proposeTimeoutMs,
  tickMs,
} from "./limits.ts";

/** Docker's message for a swarm without a leader. Scripts match this text. */
export const noLeaderText =
  "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";

export interface Proposals {
  /**
   * Resolves with the results of the groups. Rejects with ShoalError("invalid"), or with
   * "unavailable", in which case the outcome may be unknown.
   */
  propose(groups: readonly ActionGroup[], term?: number): Promise<Committed>;
  /** Resolves the proposal that is waiting for an applied entry. */
  applied(committed: Committed): void;
  /**
   * Rejects the proposals that were already sent, after a snapshot replaced unapplied entries. The
   * snapshot may include them, so a resent copy could fail as stale even though the write
   * succeeded.
   */
  onSnapshotInstalled(): void;
  /** Sends the pending proposals to a new leader, without waiting for their next retry. */
  resend(): void;
  /** Rejects all pending proposals. */
  rejectAll(error: ShoalError): void;
}

interface Waiter {
  readonly data: Uint8Array;
  /** The term in which the leader decided on this write. Undefined if any leader may accept it. */
  readonly term: number | undefined;
  readonly resolve: (committed: Committed) => void;
  readonly reject: (error: Error) => void;
  /** True once the proposal was sent to a leader, so it may be in a log. */
  wasSent: boolean;
  cancelTimer: () => void;
  /** Does what the timer would do. */
  checkProgress: () => void;
}

/** Creates the proposal tracker for `core`. It calls `wake` after each call to the core. */
export function createProposals(options: {
  readonly core: RaftCore;
  readonly clock: Clock;
  readonly random: Random;
  readonly wake: () => void;
  /** If absent, the timeouts do not adapt. */
  readonly timeouts?: Timeouts;
}): Proposals {
  const { core, random, wake, timeouts } = options;
  const clock = monotonic(options.clock);
  const deadlineAfter = (baseMs: number): InstantMs =>
    after(clock.now(), timeouts?.scaled(baseMs) ?? baseMs);
  const waiters = new Map<string, Waiter>();

  /**
   * Submits a proposal, and repeats this until it is applied. Its version checks make a duplicate
   * harmless.
   */
  function submit(proposalId: string, waiter: Waiter, deadline: InstantMs): void {
    if (waiter.term !== undefined && !isLeaderInTerm(core, waiter.term)) {
      waiters.delete(proposalId);
      waiter.reject(failure("unavailable", "writing to the cluster's state: leadership was lost"));
      return;
    }
    const result = core.propose(waiter.data);
    if (!result.ok && (result.reason === "log-full" || result.reason === "removed")) {
      waiters.delete(proposalId);
      waiter.reject(failure("unavailable", `writing to the cluster's state: ${result.reason}`));
      return;
    }
    waiter.wasSent ||= result.ok;
    const checkProgress = (): void => {
      if (waiters.get(proposalId) !== waiter) return;
      // If the entry is in this leader's own log, it only needs a quorum and is not resent.
      const inLog = result.ok && result.index !== null && core.status().term === result.term;
      if (clock.now() >= deadline) {
        waiters.delete(proposalId);
        waiter.reject(
          failure("unavailable", `${waiter.wasSent ? unknownOutcomeText : ""}${noLeaderText}`),
        );
      } else if (inLog)
        waiter.cancelTimer = clock.wakeAt(deadlineAfter(proposeResendMs), checkProgress);
      else submit(proposalId, waiter, deadline);
    };
    waiter.checkProgress = checkProgress;
    waiter.cancelTimer = clock.wakeAt(
      result.ok ? deadlineAfter(proposeResendMs) : after(clock.now(), tickMs),
      checkProgress,
    );
    wake();
  }

  return {
    propose(groups, term) {
      if (waiters.size >= proposalsMax) {
        return Promise.reject(
          failure("unavailable", `${proposalsMax} writes are already in flight; try again`),
        );
      }
      const proposalId = random.id();
      const data = encodeBody({ proposalId, at: options.clock.now(), groups });
      if (data.byteLength > entryBytesMax) {
        return Promise.reject(
          failure(
            "invalid",
            `the change cannot be stored (raft message is too large): it has ${data.byteLength} bytes, and the limit is ${entryBytesMax}; use fewer or shorter labels, variables and other entries (an updated service also stores its previous spec)`,
          ),
        );
      }
      return new Promise<Committed>((resolve, reject) => {
        const waiter: Waiter = {
          data,
          term,
          resolve,
          reject,
          wasSent: false,
          cancelTimer: () => {},
          checkProgress: () => {},
        };
        waiters.set(proposalId, waiter);
        submit(proposalId, waiter, deadlineAfter(proposeTimeoutMs));
      });
    },
    applied(committed) {
      const waiter = waiters.get(committed.proposalId);
      if (waiter === undefined) return;
      waiters.delete(committed.proposalId);
      waiter.cancelTimer();
      waiter.resolve(committed);
    },
    onSnapshotInstalled() {
      for (const [proposalId, waiter] of waiters) {
        if (!waiter.wasSent) continue;
        waiters.delete(proposalId);
        waiter.cancelTimer();
        waiter.reject(
          failure(
            "unavailable",
            "writing to the cluster's state: this manager fell behind and was given a snapshot; whether it was written is unknown. Check the current state before you try again",
          ),
        );
      }
    },
    resend() {
      for (const waiter of waiters.values()) {
        // A leader's own proposal is never resent, and its entry may still be committed.
        if (waiter.term !== undefined) continue;
        waiter.cancelTimer();
        waiter.checkProgress();
      }
    },
    rejectAll(error) {
      for (const waiter of waiters.values()) {
        waiter.cancelTimer();
        waiter.reject(error);
      }
      waiters.clear();
    },
  };
}

function isLeaderInTerm(core: RaftCore, term: number): boolean {
  const status = core.status();
  return status.role === "leader" && status.term === term;
}

const unknownOutcomeText =
  "writing to the cluster's state: no answer in time; whether it was written is unknown. ";
