/**
 * Remembers the image lookups that have just failed. After such a failure, Docker's client sends the
 * tag without a digest, exactly as with `--no-resolve-image`. Only this record tells the two apart.
 */
import type { FastifyRequest } from "fastify";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import { normalizeImageReference } from "../specs/service-values.ts";
import { findUser } from "./request-scope.ts";

/** How long a failure waits for its write, which Docker's client sends at once. */
export const failedLookupMs = 30_000;
const failedLookupsMax = 1_000;

type Request = Pick<FastifyRequest, "raw" | "headers">;

interface Failure {
  readonly key: string;
  readonly reason: string;
  readonly expiresAt: InstantMs;
}

export class FailedLookups {
  readonly #clock: Pick<Clock, "now">;
  /** Oldest first. Concurrent clients have one entry each. */
  #failures: Failure[] = [];

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  add(request: Request, image: string, reason: string): void {
    // Shoal's client keeps the digest itself, so a tag that it sends is meant.
    if (request.headers["user-agent"]?.startsWith("Shoal-Client/")) return;
    const expiresAt = after(this.#clock.now(), failedLookupMs);
    this.#failures.push({ key: toKey(request, image), reason, expiresAt });
    if (this.#failures.length > failedLookupsMax) this.#failures.shift();
  }

  /** Returns the reason if the caller's lookup of the image has failed. Each failure counts for one write. */
  take(request: Request, image: string): string | undefined {
    const [now, key] = [this.#clock.now(), toKey(request, image)];
    this.#failures = this.#failures.filter(({ expiresAt }) => expiresAt > now);
    const index = this.#failures.findIndex((failure) => failure.key === key);
    return index < 0 ? undefined : this.#failures.splice(index, 1)[0]?.reason;
  }
}

function toKey(request: Request, image: string): string {
  const caller = [findUser(request)?.name, request.headers["user-agent"]];
  return JSON.stringify([...caller, normalizeImageReference(image)]);
}
