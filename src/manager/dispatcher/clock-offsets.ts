/**
 * Tells each node how far its clock is from the swarm's. The swarm's time is the median of all
 * nodes, so that a leader with a wrong clock blames itself and not the others.
 */
import { type Clock, monotonic } from "../../lib/clock.ts";
import type { Session } from "./session.ts";

/** A delayed message makes a clock look late, so the largest of this many samples is used. */
const samplesKept = 3;
/** How long the median is reused. */
const medianMs = 3_000;
/** A node is told of its offset again when it has changed by this much. */
const changeMsMin = 2_000;

interface Samples {
  /** The node's wall clock minus the leader's monotonic clock, newest last. */
  readonly values: number[];
  toldMs: number | null;
}
type Sender = Pick<Session, "channel">;

export class ClockOffsets {
  readonly #clock: Clock;
  readonly #sessions: () => Iterable<Sender>;
  readonly #samples = new WeakMap<Sender, Samples>();
  #median = { value: 0, validUntil: Number.NEGATIVE_INFINITY };

  constructor(clock: Clock, sessions: () => Iterable<Sender>) {
    this.#clock = clock;
    this.#sessions = sessions;
  }

  /** Handles the wall-clock time in a heartbeat. */
  note(session: Sender, wallClockMs: unknown): void {
    if (typeof wallClockMs !== "number" || !Number.isSafeInteger(wallClockMs)) return;
    const now = monotonic(this.#clock).now();
    const samples = this.#samples.get(session) ?? { values: [], toldMs: null };
    this.#samples.set(session, samples);
    if (samples.values.push(wallClockMs - now) > samplesKept) samples.values.shift();
    if (samples.values.length < samplesKept) return;
    if (now >= this.#median.validUntil) {
      this.#median = { value: this.#findMedian(now), validUntil: now + medianMs };
    }
    const offsetMs = Math.max(...samples.values) - this.#median.value;
    if (samples.toldMs !== null && Math.abs(offsetMs - samples.toldMs) < changeMsMin) return;
    samples.toldMs = offsetMs;
    session.channel.send({ kind: "clock-offset", offsetMs });
  }

  /** Of two middle values, the one that is closer to the leader's own clock is the median. */
  #findMedian(now: number): number {
    const values = Float64Array.from(
      [...this.#sessions()].flatMap((session) => {
        const samples = this.#samples.get(session);
        return samples === undefined ? [] : Math.max(...samples.values);
      }),
    ).sort();
    const own = this.#clock.now() - now;
    const lower = values[(values.length - 1) >> 1] ?? own;
    const upper = values[values.length >> 1] ?? own;
    return Math.abs(lower - own) < Math.abs(upper - own) ? lower : upper;
  }
}
