/**
 * Compares the clocks of the nodes. It tells each node how far its clock is from the swarm's, and
 * decides whether the leader's clock is trusted. The swarm's time is the median of all nodes, so
 * that a leader with a wrong clock blames itself and not the others.
 */
import { type Clock, type ClockDoubt, monotonic } from "../../lib/clock.ts";

import { clockErrorMsMax } from "../../model/clock-doubt.ts";
import type { Session } from "./session.ts";

/** A delayed message makes a clock look late, so the largest of this many samples is used. */
const samplesKept = 3;
/** A node whose last sample is older has no say in the swarm's time. */
const sampleAgeMsMax = 60_000;
/** How long the median is reused. */
const medianMs = 3_000;
/**
 * It is calculated earlier once one session has opened for this many of its samples. Doing so for
 * each session would take quadratic time when all nodes return to a new leader.
 */
const samplesPerNewSession = 32;
/** A node is told of its offset again when that, or its clock, has changed by this much. */
const changeMsMin = 2_000;
/** A wrong clock is told so this often, because a node forgets an old measurement. */
const reminderMs = 15_000;
/** How long a new leader waits for the time of a majority, before it goes by those that it has. */
const majorityWaitMs = 10_000;

interface Samples {
  /** The node's wall clock minus the leader's monotonic clock, newest last. */
  readonly values: number[];
  takenAt: number;
  told: Told | null;
}
interface Told {
  readonly offsetMs: number;
  readonly value: number;
  readonly isConfirmed: boolean;
  readonly at: number;
}
interface SwarmTime {
  /** In the unit of the samples. */
  readonly median: number;
  /** The number of nodes that are expected to tell their time. */
  readonly nodeCount: number;
  /** True if more than half of them agree with the median. */
  readonly hasMajority: boolean;
  readonly validUntil: number;
  /** The number of sessions that may open before it is outdated. */
  newSessionsLeft: number;
}
type Sender = Pick<Session, "channel">;

export interface ClockOffsetsOptions {
  /** The wall clock. */
  readonly clock: Clock;
  readonly sessions: () => Iterable<Sender>;
  readonly countLiveNodes: () => number;
}

export class ClockOffsets {
  readonly #options: ClockOffsetsOptions;
  readonly #samples = new WeakMap<Sender, Samples>();
  readonly #startedAt: number;
  #swarmTime: SwarmTime | null = null;

  constructor(options: ClockOffsetsOptions) {
    this.#options = options;
    this.#startedAt = monotonic(options.clock).now();
  }

  /** Handles the wall-clock time in a hello or a heartbeat. */
  note(session: Sender, wallClockMs: unknown): void {
    if (typeof wallClockMs !== "number" || !Number.isSafeInteger(wallClockMs)) return;
    const now = monotonic(this.#options.clock).now();
    const samples = this.#samples.get(session) ?? { values: [], takenAt: now, told: null };
    if (samples.values.length === 0 && this.#swarmTime !== null) {
      if (--this.#swarmTime.newSessionsLeft <= 0) this.#swarmTime = null;
    }
    this.#samples.set(session, samples);
    samples.takenAt = now;
    // No message is delayed for this long, so the clock was set back.
    const isSetBack = Math.max(...samples.values) - (wallClockMs - now) > clockErrorMsMax;
    if (isSetBack) samples.values.fill(wallClockMs - now);
    if (samples.values.push(wallClockMs - now) > samplesKept) samples.values.shift();
    if (samples.values.length < samplesKept) return;
    const { median, nodeCount, hasMajority } = this.#getSwarmTime(now);
    const value = Math.max(...samples.values);
    const offsetMs = value - median;
    // A node alone cannot confirm its own clock.
    const isConfirmed = nodeCount > 1 && hasMajority && Math.abs(offsetMs) <= clockErrorMsMax;
    const { told } = samples;
    const isKnown =
      told?.isConfirmed === isConfirmed &&
      Math.abs(offsetMs - told.offsetMs) < changeMsMin &&
      Math.abs(value - told.value) < changeMsMin &&
      (Math.abs(offsetMs) <= clockErrorMsMax || now - told.at < reminderMs);
    if (isKnown) return;
    samples.told = { offsetMs, value, isConfirmed, at: now };
    const confirmation = isConfirmed && { confirmedTimeMs: median + now };
    session.channel.send({ kind: "clock-offset", offsetMs, ...confirmation });
  }

  /**
   * Returns null if the leader's clock is trusted. The samples do not depend on that clock, so a
   * jump is noticed by the first call after it.
   */
  findDoubt(): ClockDoubt | null {
    const { clock } = this.#options;
    const now = monotonic(clock).now();
    const { median, nodeCount, hasMajority } = this.#getSwarmTime(now);
    if (nodeCount <= 1) return null;
    if (!hasMajority && now - this.#startedAt < majorityWaitMs) return { kind: "unmeasured" };
    const offsetMs = clock.now() - now - median;
    return Math.abs(offsetMs) > clockErrorMsMax ? { kind: "offset", offsetMs } : null;
  }

  #getSwarmTime(now: number): SwarmTime {
    if (this.#swarmTime !== null && now < this.#swarmTime.validUntil) return this.#swarmTime;
    const { clock, sessions, countLiveNodes } = this.#options;
    const values = Float64Array.from(
      [...sessions()].flatMap((session) => {
        const samples = this.#samples.get(session);
        const isCurrent = samples !== undefined && now - samples.takenAt <= sampleAgeMsMax;
        return isCurrent ? Math.max(...samples.values) : [];
      }),
    ).sort();
    const own = clock.now() - now;
    const lower = values[(values.length - 1) >> 1] ?? own;
    const upper = values[values.length >> 1] ?? own;
    // The monotonic clock began at the wall-clock time of the daemon's start. Of two middle values,
    // the smaller one in magnitude therefore belongs to the clock that has not jumped since.
    const median = Math.abs(lower) < Math.abs(upper) ? lower : upper;
    const nodeCount = Math.max(values.length, countLiveNodes());
    const agreeing = values.filter((value) => Math.abs(value - median) <= clockErrorMsMax);
    const hasMajority = 2 * agreeing.length > nodeCount;
    const [validUntil, newSessionsLeft] = [now + medianMs, values.length / samplesPerNewSession];
    this.#swarmTime = { median, nodeCount, hasMajority, validUntil, newSessionsLeft };
    return this.#swarmTime;
  }
}
