/**
 * A node renews its certificate at a random time between 50% and 80% of its lifetime, so that nodes
 * that joined together do not renew together.
 */
import { after, type InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";

/**
 * Certificates are backdated by this much, so that a joining node whose clock is behind accepts
 * them.
 */
export const backdateMs: number = 3600 * 1000;
const earliest = 0.5;
const latest = 0.8;
const steps = 10_000;

/** Returns the renewal time for a certificate that is valid from `from` to `until`. */
export function renewalAt(from: InstantMs, until: InstantMs, random: Random): InstantMs {
  // External CAs backdate less than Shoal does, so assume that at most half of the validity period
  // is backdated.
  const issuedAt = after(from, Math.min(backdateMs, (until - from) / 2));
  const fraction = earliest + ((latest - earliest) * random.below(steps)) / steps;
  return after(issuedAt, Math.floor((until - issuedAt) * fraction));
}
