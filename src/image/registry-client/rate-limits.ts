/** Pauses the downloads of manifests after a registry has refused one with status 429. */
import { createHash } from "node:crypto";
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import type { Access } from "./authorization.ts";
import { rateLimitPauseMs, rateLimitPauseMsMax, rateLimitsMax } from "./limits.ts";

/** A pause applies to one repository and one set of credentials, so that a login ends it at once. */
export class RateLimits {
  readonly #clock: Pick<Clock, "now">;
  readonly #pauses = new Map<string, { readonly since: InstantMs; readonly ms: number }>();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  isPaused(access: Access): boolean {
    const pause = this.#pauses.get(toKey(access));
    const now = this.#clock.now();
    return pause !== undefined && pause.since <= now && now < after(pause.since, pause.ms);
  }

  /** Each further refusal doubles the pause, and any other response ends it. */
  noteStatus(access: Access, status: number): void {
    // Requests that were sent together count once.
    if (status === 429 && this.isPaused(access)) return;
    const key = toKey(access);
    const previous = this.#pauses.get(key);
    this.#pauses.delete(key);
    if (status !== 429) return;
    const ms = previous ? Math.min(previous.ms * 2, rateLimitPauseMsMax) : rateLimitPauseMs;
    this.#pauses.set(key, { since: this.#clock.now(), ms });
    const [oldest = ""] = this.#pauses.keys();
    if (this.#pauses.size > rateLimitsMax) this.#pauses.delete(oldest);
  }
}

function toKey({ endpoint, scope, credentials }: Access): string {
  return createHash("sha256")
    .update(JSON.stringify([endpoint.base, scope, credentials]))
    .digest("hex");
}
