/**
 * Tells a leader whose host is off from one that is slow. The kernel of a slow leader still answers
 * connections, and such a leader keeps the whole election timeout. Otherwise the followers give it up
 * together, as they do when its connections close, and need no random delay.
 */
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { PeerId, RaftCore } from "../raft/types.ts";
import { leaderLostAfterMs, leaderLostLeadMs, leaderProbeAfterMs, tickMs } from "./limits.ts";
import type { RaftTiming } from "./raft-timing.ts";

export interface LeaderWatchOptions {
  readonly core: Pick<RaftCore, "status">;
  /** A monotonic clock. */
  readonly clock: Clock;
  readonly timing: Pick<RaftTiming, "silentMs">;
  readonly timeouts: Timeouts;
  /** See RaftDriverOptions.endOfTurn. */
  readonly endOfTurn: (work: () => void) => void;
  /** Resolves to true if the peer's host accepts or refuses a connection in time. Never rejects. */
  readonly probePeer: (peer: PeerId, timeoutMs: number) => Promise<boolean>;
}

/** One silence of a leader. */
interface Silence {
  readonly leader: PeerId;
  readonly noticedAt: InstantMs;
  /** True once the host has answered, or the leader was given up. */
  isDecided: boolean;
}

export class LeaderWatch {
  readonly #options: LeaderWatchOptions;
  #silence: Silence | null = null;
  #cancel: () => void = () => {};

  constructor(options: LeaderWatchOptions) {
    this.#options = options;
  }

  /** Call it on every tick. `onLost` is called later, and at most once for each silence. */
  check(onLost: (leader: PeerId) => void): void {
    const { core, clock, timing, timeouts } = this.#options;
    if (timing.silentMs < leaderProbeAfterMs * timeouts.factor) return;
    if (this.#silence !== null && this.#isLasting(this.#silence)) return;
    const { role, leader } = core.status();
    if (role !== "follower" || leader === null) return;
    this.#cancel();
    this.#silence = { leader, noticedAt: clock.now(), isDecided: false };
    this.#probe(this.#silence, onLost);
  }

  stop(): void {
    this.#silence = null;
    this.#cancel();
  }

  #isLasting({ noticedAt }: Silence): boolean {
    const { clock, timing } = this.#options;
    return timing.silentMs > clock.now() - noticedAt;
  }

  /** Each probe is a new connection, so a lost packet does not wait for TCP's retransmission. */
  #probe(silence: Silence, onLost: (leader: PeerId) => void): void {
    const { core, clock, timing, timeouts, endOfTurn, probePeer } = this.#options;
    if (silence !== this.#silence || silence.isDecided || !this.#isLasting(silence)) return;
    const { id, leader, membership } = core.status();
    if (leader !== silence.leader) return;
    // The voter with the lowest ID campaigns first. The others must be ready to vote by then.
    const isFirst = membership.voters.every((voter) => voter === leader || voter >= id);
    const lostAfterMs = timeouts.scaled(leaderLostAfterMs) - (isFirst ? 0 : leaderLostLeadMs);
    // A manager that was stalled itself notices the silence late, and its probes still need time.
    const probedMs = clock.now() - silence.noticedAt;
    const remainingMs = Math.max(
      lostAfterMs - timing.silentMs,
      timeouts.scaled(leaderProbeAfterMs) - probedMs,
    );
    if (remainingMs <= 0) {
      silence.isDecided = true;
      onLost(leader);
      return;
    }
    void probePeer(leader, remainingMs).then((responds) => {
      silence.isDecided ||= responds;
    });
    const nextAt = after(clock.now(), Math.min(remainingMs, timeouts.scaled(tickMs)));
    this.#cancel = clock.wakeAt(nextAt, () => endOfTurn(() => this.#probe(silence, onLost)));
  }
}
