/**
 * A leader's lease is the period in which no other peer can be elected. During it, the leader
 * answers reads without a heartbeat round.
 */
import { assert } from "../lib/assert.ts";
import { LEASE_ROUNDS_MAX } from "./limits.ts";

/**
 * A heartbeat round that is sent at time T and acknowledged by a quorum grants a lease until T +
 * (electionTicks - margin) ticks. Each peer of the quorum received the heartbeat at T or later.
 * With readMode "lease", it then grants no vote for electionTicks of its own ticks.
 *
 * This relies on two assumptions:
 * - Every peer's tick lasts at least (electionTicks - margin) / (electionTicks - 1) of a tick on
 *   the leader's clock. With 10 election ticks and a margin of 2, no clock may run more than 12%
 *   faster than another.
 * - The clock keeps running while the process is suspended, so that a paused leader detects that
 *   its lease has expired (etcd #20418).
 *
 * Restarts are safe, because a starting peer waits as if it had just received a heartbeat. A
 * leadership transfer ends the lease, because its target is elected regardless of the lease. See
 * the Raft thesis, 6.4.1.
 */
export class Lease {
  readonly #lengthMs: number;
  /** Rounds sent and not yet confirmed, oldest first. */
  #rounds: { readonly id: number; readonly sentAt: number }[] = [];
  #expiresAt = Number.NEGATIVE_INFINITY;
  #forfeited = false;

  constructor(lengthMs: number) {
    assert(lengthMs > 0, "the lease length is positive");
    this.#lengthMs = lengthMs;
  }

  /** Records that heartbeat round `id` was sent at `now`. */
  recordSent(id: number, now: number): void {
    assert(id > (this.#rounds.at(-1)?.id ?? 0), "rounds are sent in order");
    this.#rounds.push({ id, sentAt: now });
    // The oldest round would grant the shortest lease. Dropping it costs at most one extra
    // heartbeat round.
    if (this.#rounds.length > LEASE_ROUNDS_MAX) this.#rounds.shift();
  }

  /** Records that a quorum acknowledged all rounds up to and including `id`. */
  recordConfirmed(id: number): void {
    let newest: number | null = null;
    while (this.#rounds[0] !== undefined && this.#rounds[0].id <= id) {
      newest = this.#rounds[0].sentAt;
      this.#rounds.shift();
    }
    if (newest !== null) this.#expiresAt = Math.max(this.#expiresAt, newest + this.#lengthMs);
  }

  /** Returns whether the lease is valid at `now`. */
  isValidAt(now: number): boolean {
    return !this.#forfeited && now < this.#expiresAt;
  }

  /** Ends the lease for the rest of this term, because leadership is being transferred. */
  forfeit(): void {
    this.#forfeited = true;
  }
}
