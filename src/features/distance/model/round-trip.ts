/** Measures the round trip of a node's session, and derives the extra time that a distant node gets. */
import type { Node, RoundTrip } from "../../../model/node.ts";

/** A node is distant if this many round trips in a row take at least `distantMsMin`. */
const firstSamples = 8;
const distantMsMin = 10;
/**
 * The number of round trips in each later measurement. It also applies to a link that has been fast,
 * so that a busy host on a LAN does not count as distant.
 */
const laterSamples = 32;
/** A single round trip below this proves that the node is near, because load can only add delay. */
const nearMsMax = 5;
/** Every new result is a write to the store, so it must differ by this time and by this factor. */
const changeMsMin = 20;
const changeFactorMin = 1.3;

/** The extra time covers one lost packet of a handshake, and this many round trips to reconnect. */
const lossMs = 2_000;
const reconnectRoundTrips = 10;
/** With this, the default timeout of 3 s grows at most to Docker's 15 s. */
export const extraTimeoutMsMax = 12_000;

export class RoundTripMeter {
  #samplesMs: number[] = [];
  #samplesNeeded = firstSamples;
  #current: RoundTrip | null = null;

  /** Null unless the node is distant. */
  get current(): RoundTrip | null {
    return this.#current;
  }

  /** Records one round trip. Returns true if `current` has changed. */
  note(sampleMs: number): boolean {
    const before = this.#current;
    if (sampleMs < (before === null ? distantMsMin : nearMsMax)) {
      this.#startMeasurement();
      this.#current = null;
    } else if (this.#samplesMs.push(sampleMs) >= this.#samplesNeeded) {
      const measured = summarize(this.#samplesMs);
      this.#startMeasurement();
      if (before === null || differs(before, measured)) this.#current = measured;
    }
    return this.#current !== before;
  }

  #startMeasurement(): void {
    this.#samplesMs = [];
    this.#samplesNeeded = laterSamples;
  }
}

/** Returns the time within which nearly all replies arrive, as TCP estimates it (RFC 6298). */
export function replyTimeMs(roundTrip: RoundTrip | null | undefined): number {
  if (roundTrip == null) return 0;
  const limitMs = (extraTimeoutMsMax - lossMs) / reconnectRoundTrips;
  return Math.min(limitMs, roundTrip.medianMs + 4 * roundTrip.variationMs);
}

/** Returns how much longer than others the node may be silent or without a session, in whole seconds. */
export function extraTimeoutMs(node: Pick<Node, "description"> | undefined): number {
  const roundTrip = node?.description?.roundTrip;
  if (roundTrip === undefined) return 0;
  return Math.ceil((lossMs + reconnectRoundTrips * replyTimeMs(roundTrip)) / 1_000) * 1_000;
}

/** Checks a value that another node has sent. */
export function isRoundTrip(value: unknown): value is RoundTrip {
  const { medianMs, variationMs } = (value ?? {}) as Partial<RoundTrip>;
  return [medianMs, variationMs].every((ms = -1) => Number.isSafeInteger(ms) && ms >= 0);
}

/** Medians ignore single stalls, which the timeout multiplier handles. */
function summarize(samplesMs: readonly number[]): RoundTrip {
  const medianMs = median(samplesMs);
  return { medianMs, variationMs: median(samplesMs.map((ms) => Math.abs(ms - medianMs))) };
}

function median(values: readonly number[]): number {
  return Math.round(values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0);
}

function differs(before: RoundTrip, after: RoundTrip): boolean {
  const isFar = (a: number, b: number) =>
    Math.abs(a - b) >= changeMsMin && Math.max(a, b) >= changeFactorMin * Math.min(a, b);
  // The variation is much noisier than the median, so only half of its effect counts.
  const spreadMs = ({ medianMs, variationMs }: RoundTrip) => medianMs + 2 * variationMs;
  return isFar(before.medianMs, after.medianMs) || isFar(spreadMs(before), spreadMs(after));
}
