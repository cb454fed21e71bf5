/** Watches the paths to one peer with pings, chooses one of them, and measures its MTU. */
import {
  answersToReturn,
  missesToGiveUp,
  missesToSlowDown,
  missesToSwitch,
  mtuIntervalMs,
  mtuRounds,
  mtuSteps,
  pingBytes,
  slowPingIntervalMs,
  tickMs,
} from "./limits.ts";

/** Ticks are not exact, so a time that is this close counts as reached. */
const slackMs = tickMs / 5;
/** A working relay is replaced by one whose round trip is at most this share of its own, less 5 ms. */
const nearerShare = 0.6;

class Path {
  /** The numbers of pings in a row that were missed or answered. One of them is 0. */
  misses = 0;
  answers = 0;
  roundTripMs: number | null = null;
  pingedAt: number = Number.NEGATIVE_INFINITY;
  answeredAt: number = Number.NEGATIVE_INFINITY;
  isPending = false;
}

export interface PathPing {
  /** The relay's number, or 0 for the direct path. */
  readonly relay: number;
  readonly bytes: number;
}

export class PeerPaths {
  readonly #paths = new Map<number, Path>();
  #relay: number;
  #mtu: number | null = null;
  #measureAt = 0;
  #measurement: { rounds: number; largest: number } | null = null;

  /** `relay` is the path that the kernel uses now. */
  constructor(relay: number) {
    this.#relay = relay;
  }

  /** The path in use: a relay's number, or 0 for the direct path. */
  get relay(): number {
    return this.#relay;
  }

  get mtu(): number | null {
    return this.#mtu;
  }

  get roundTripMs(): number | null {
    return this.#path(this.#relay).roundTripMs;
  }

  /** It is `unknown` until a path has answered or all have failed. */
  get state(): "unknown" | "up" | "down" {
    const { misses, roundTripMs } = this.#path(this.#relay);
    if (misses >= missesToGiveUp) return "down";
    return roundTripMs === null ? "unknown" : "up";
  }

  get direct(): Readonly<Pick<Path, "misses" | "answers">> {
    return this.#path(0);
  }

  noteReply({ relay, bytes }: PathPing, roundTripMs: number, now: number): void {
    const measurement = relay === this.#relay ? this.#measurement : null;
    if (bytes !== pingBytes) {
      if (measurement !== null) measurement.largest = Math.max(measurement.largest, bytes);
      return;
    }
    if (measurement !== null) measurement.rounds++;
    const path = this.#path(relay);
    // The first pings on a path have waited for its handshake.
    const isFresh = path.answers < 2 || path.roundTripMs === null;
    path.roundTripMs = isFresh ? roundTripMs : 0.75 * (path.roundTripMs ?? 0) + 0.25 * roundTripMs;
    path.answers++;
    path.misses = 0;
    path.answeredAt = now;
    path.isPending = false;
  }

  /** Decides after the replies of a tick have been noted, and returns the pings to send. */
  advance(
    now: number,
    swarm: {
      readonly relays: readonly number[];
      readonly intervalMs: number;
      readonly mtu: number;
    },
  ): readonly PathPing[] {
    const usable = [0, ...swarm.relays];
    for (const [relay, path] of this.#paths) {
      if (!usable.includes(relay)) this.#paths.delete(relay);
      // A reply that waited for a handshake must not delay the next verdict for long.
      const timeoutMs = Math.min(Math.max(tickMs, 2 * (path.roundTripMs ?? 0)), 4 * tickMs);
      if (!path.isPending || now - path.pingedAt + slackMs < timeoutMs) continue;
      path.misses++;
      path.answers = 0;
      path.isPending = false;
    }
    const relay = this.#choose(now, usable);
    if (relay !== this.#relay) {
      this.#relay = relay;
      this.#measurement = null;
      this.#measureAt = 0;
    }
    const due = usable.filter((item) => this.#isDue(item, now, swarm.intervalMs));
    for (const item of due) Object.assign(this.#path(item), { pingedAt: now, isPending: true });
    const sizes = this.#measure(now, swarm.mtu, due.includes(relay));
    return [
      ...sizes.map((bytes) => ({ relay, bytes })),
      ...due.map((item) => ({ relay: item, bytes: pingBytes })),
    ];
  }

  #path(relay: number): Path {
    const path = this.#paths.get(relay) ?? new Path();
    this.#paths.set(relay, path);
    return path;
  }

  #choose(now: number, usable: readonly number[]): number {
    if (this.direct.answers >= answersToReturn) return 0;
    const roundTrip = (relay: number) => this.#path(relay).roundTripMs ?? 0;
    const answering = usable.filter((relay) => {
      const { answers, answeredAt } = this.#path(relay);
      return answers > 0 && now - answeredAt < 2 * tickMs + slackMs;
    });
    const [nearest] = answering.filter(Boolean).sort((a, b) => roundTrip(a) - roundTrip(b));
    const best = answering.includes(0) ? 0 : nearest;
    if (!usable.includes(this.#relay)) return best ?? 0;
    if (this.#path(this.#relay).misses >= missesToSwitch) return best ?? this.#relay;
    const isNearer =
      nearest !== undefined && roundTrip(nearest) < nearerShare * roundTrip(this.#relay) - 5;
    return this.#relay !== 0 && isNearer ? nearest : this.#relay;
  }

  #isDue(relay: number, now: number, intervalMs: number): boolean {
    const path = this.#path(relay);
    const inUse = this.#path(this.#relay);
    const isInDoubt = inUse.misses > 0 || inUse.roundTripMs === null;
    let waitMs = Number.POSITIVE_INFINITY;
    if (isInDoubt && inUse.misses < missesToSlowDown) waitMs = 0;
    else if (relay === 0 || relay === this.#relay) waitMs = intervalMs;
    else if (isInDoubt || this.#relay !== 0) waitMs = Math.max(slowPingIntervalMs, intervalMs);
    const hasWaited = Number.isFinite(waitMs) && now - path.pingedAt + slackMs >= waitMs;
    return !path.isPending && hasWaited;
  }

  /** Returns the sizes of the large pings, which travel just ahead of a small one. */
  #measure(now: number, largest: number, isPinging: boolean): readonly number[] {
    const measurement = this.#measurement;
    if (measurement === null) {
      if (!isPinging || now < this.#measureAt || this.#path(this.#relay).answers === 0) return [];
      this.#measurement = { rounds: 0, largest: 0 };
      return [...new Set([largest, Math.min(largest, this.#mtu ?? largest)])];
    }
    if (measurement.largest >= largest || measurement.rounds >= mtuRounds) {
      this.#mtu = Math.min(largest, measurement.largest || Math.min(...mtuSteps));
      this.#measurement = null;
      this.#measureAt = now + mtuIntervalMs;
      return [];
    }
    if (!isPinging || this.#path(this.#relay).answers === 0) return [];
    const steps = [largest, ...mtuSteps.filter((bytes) => bytes < largest)];
    return steps.filter((bytes) => bytes > measurement.largest);
  }
}
