/**
 * Sends the agent's heartbeats on one connection to a manager, and uses the replies to assess that
 * connection.
 */
import { type RoundTripMeter, replyTimeMs } from "../features/distance/model/round-trip.ts";
import { after, type Clock, type InstantMs, nextAligned } from "../lib/clock.ts";
import { normalDelayMs, type TimeoutMultiplier } from "../lib/timeout-multiplier.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import {
  abandonAfterOverdueTimes,
  defaultHeartbeatMs,
  lossyBeatsPerPeriod,
  lossyMultiplierMin,
  overduePeriods,
  scaledOverduePeriods,
} from "./limits.ts";

export interface HeartbeatsOptions {
  /** A monotonic clock. */
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  /** The timeout multiplier for this node's network link. It outlives the connection. */
  readonly linkMultiplier: TimeoutMultiplier;
  /** It outlives the connection too. */
  readonly meter: RoundTripMeter;
  readonly onRoundTripChange: () => void;
  readonly send: (sequence: number) => void;
  /** Called when a reply is overdue. The connection may still recover. */
  readonly onOverdue: () => void;
  /** Called when no reply has arrived for so long that the connection must be closed. */
  readonly onAbandoned: (reason: string) => void;
}

export class Heartbeats {
  readonly #options: HeartbeatsOptions;
  /** When each unanswered heartbeat was sent, by sequence number, oldest first. */
  readonly #unanswered = new Map<number, InstantMs>();
  #sequence = 0;
  #periodMs = 0;
  #scale = 1;
  #shortestRoundTripMs = Number.POSITIVE_INFINITY;
  #repliedAt: InstantMs;
  /**
   * Heartbeats up to this number were sent before the last late reply arrived, so their delay is
   * not counted again.
   */
  #delayedThrough = 0;
  #isOverdue = false;
  #cancelNextHeartbeat: () => void = () => {};
  #cancelDeadline: () => void = () => {};

  constructor(options: HeartbeatsOptions) {
    this.#options = options;
    this.#repliedAt = options.clock.now();
  }

  get isOverdue(): boolean {
    return this.#isOverdue;
  }

  /**
   * Sends a heartbeat immediately and then every `periodMs * scale`. Call it when a message shows
   * that the manager is alive.
   */
  restart(periodMs: number, scale: number): void {
    this.stop();
    this.#periodMs = periodMs;
    this.#scale = scale;
    this.#sendHeartbeat();
  }

  stop(): void {
    this.#cancelNextHeartbeat();
    this.#cancelDeadline();
    this.#unanswered.clear();
    this.#isOverdue = false;
  }

  /**
   * Records a reply. It also acknowledges all earlier heartbeats, which the manager may have left
   * unanswered during an election. `relayMs` is that manager's round trip to the leader.
   */
  noteReply(sequence: number, relayMs: number): void {
    const sentAt = this.#unanswered.get(sequence);
    if (sentAt === undefined) return;
    for (const earlier of this.#unanswered.keys()) {
      if (earlier <= sequence) this.#unanswered.delete(earlier);
    }
    const { clock, linkMultiplier, meter, onRoundTripChange } = this.#options;
    const now = clock.now();
    this.#shortestRoundTripMs = Math.min(this.#shortestRoundTripMs, now - sentAt);
    if (sequence > this.#delayedThrough) {
      const delayMs = now - sentAt - this.#shortestRoundTripMs;
      linkMultiplier.decay(now - this.#repliedAt - delayMs);
      linkMultiplier.noteDelay(delayMs);
      if (delayMs > normalDelayMs) this.#delayedThrough = this.#sequence;
    }
    this.#repliedAt = now;
    this.#isOverdue = false;
    this.#cancelDeadline();
    if (this.#unanswered.size > 0) this.#setDeadline();
    if (meter.note(now - sentAt + relayMs)) onRoundTripChange();
  }

  #sendHeartbeat(): void {
    const { clock, linkMultiplier, send } = this.#options;
    // On a lossy link, more packets help TCP to recover and show sooner that the loss has ended.
    const isLossy = this.#scale === 1 && linkMultiplier.factor >= lossyMultiplierMin;
    const waitMs = isLossy ? this.#periodMs / lossyBeatsPerPeriod : this.#periodMs * this.#scale;
    const nextAt = findNextHeartbeat(clock.now(), Math.ceil(waitMs));
    this.#cancelNextHeartbeat = clock.wakeAt(nextAt, () => this.#sendHeartbeat());
    this.#unanswered.set(++this.#sequence, clock.now());
    if (this.#unanswered.size === 1) this.#setDeadline();
    send(this.#sequence);
  }

  #setDeadline(): void {
    const { clock, timeouts, linkMultiplier, meter, onOverdue, onAbandoned } = this.#options;
    const scale = Math.max(this.#scale, timeouts.minimumFactor);
    const periods = scale > 1 ? scaledOverduePeriods * scale : overduePeriods;
    const multiplier = Math.max(timeouts.patience, linkMultiplier.factor);
    const overdueMs =
      Math.round(this.#periodMs * (periods + multiplier - 1)) + replyTimeMs(meter.current);
    const abandonMs = overdueMs * abandonAfterOverdueTimes;
    const now = clock.now();
    this.#cancelDeadline = clock.wakeAt(after(now, overdueMs), () => {
      this.#isOverdue = true;
      this.#cancelDeadline = clock.wakeAt(after(clock.now(), abandonMs - overdueMs), () =>
        onAbandoned(`no heartbeat was answered for ${abandonMs} ms`),
      );
      onOverdue();
    });
  }
}

/**
 * The nodes of a small swarm get the default period without jitter. They all send in the middle of a
 * second, when managers wake for Raft anyway, and no poll delays the reply.
 */
function findNextHeartbeat(now: InstantMs, waitMs: number): InstantMs {
  if (waitMs !== defaultHeartbeatMs) return after(now, waitMs);
  return after(nextAligned(after(now, -waitMs / 2), waitMs), waitMs / 2);
}
