/**
 * Linearizable reads that do not write to the log. Reads are batched into rounds, and one heartbeat
 * broadcast confirms each round (Raft thesis 6.4).
 */
import { assert } from "../lib/assert.ts";
import { READ_ROUNDS_MAX, READS_WAITING_MAX } from "./limits.ts";
import type { PeerId } from "./types.ts";

/**
 * A read request, with the requesting peer, its ID, and the commit index at the time of the
 * request.
 */
export interface ReadRequest {
  readonly from: PeerId;
  readonly readId: number;
  readonly index: number;
}

interface Round {
  readonly id: number;
  readonly requests: readonly ReadRequest[];
  readonly acknowledged: Set<PeerId>;
}

/**
 * The pending reads of one leader in one term. A heartbeat for round N is sent after all reads of
 * rounds 1 to N were requested. Its reply therefore confirms all of them, because the peer still
 * followed this leader at that time.
 */
export class ReadRounds {
  #batch: ReadRequest[] = [];
  #rounds: Round[] = [];
  #lastId = 0;
  #waitingCount = 0;
  #confirmed = 0;

  /**
   * Adds a read to the next round. Drops it and returns false if READS_WAITING_MAX reads are
   * already waiting.
   */
  add(request: ReadRequest): boolean {
    if (this.#waitingCount >= READS_WAITING_MAX) return false;
    this.#batch.push(request);
    this.#waitingCount += 1;
    return true;
  }

  hasBatchedReads(): boolean {
    return this.#batch.length > 0;
  }

  /**
   * Ends the current batch and returns the ID of its round, which heartbeats carry. Returns null if
   * the batch is empty.
   */
  closeBatch(): number | null {
    return this.#batch.length === 0 ? null : this.startRound();
  }

  /** Starts a round with the collected reads, if any, and returns its ID. */
  startRound(): number {
    this.#lastId += 1;
    this.#rounds.push({ id: this.#lastId, requests: this.#batch, acknowledged: new Set() });
    this.#batch = [];
    // No read depends on an empty round, so drop the oldest one at the limit.
    if (this.#rounds.length > READ_ROUNDS_MAX && this.#rounds[0]?.requests.length === 0) {
      this.#rounds.shift();
    }
    return this.#lastId;
  }

  /** The newest round that a quorum has acknowledged, or 0. */
  get confirmed(): number {
    return this.#confirmed;
  }

  /**
   * Returns the newest unconfirmed round. Periodic heartbeats repeat it, so that a lost heartbeat
   * does not block reads.
   */
  newestRoundId(): number | null {
    return this.#rounds.at(-1)?.id ?? null;
  }

  /**
   * Records that `from` acknowledged round `id`. Returns the reads of all rounds that a quorum has
   * now confirmed.
   */
  acknowledge(
    id: number,
    from: PeerId,
    isQuorum: (acknowledged: ReadonlySet<PeerId>) => boolean,
  ): ReadRequest[] {
    assert(id <= this.#lastId, "only rounds that were opened are answered");
    let confirmed = 0;
    for (const [position, round] of this.#rounds.entries()) {
      if (round.id > id) break;
      round.acknowledged.add(from);
      if (isQuorum(round.acknowledged)) confirmed = position + 1;
    }
    if (confirmed > 0) this.#confirmed = this.#rounds[confirmed - 1]?.id ?? this.#confirmed;
    const reads = this.#rounds.splice(0, confirmed).flatMap((round) => round.requests);
    this.#waitingCount -= reads.length;
    assert(this.#waitingCount >= 0, "no read is answered twice");
    return reads;
  }
}
