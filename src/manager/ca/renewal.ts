/**
 * A node renews its certificate at a random time between 50% and 80% of its lifetime, so that nodes
 * that joined together do not renew together.
 */
import { after, type InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { backdateMs } from "../../wire/authority.ts";

const lifetimeFractionMin = 0.5;
const lifetimeFractionMax = 0.8;
const randomSteps = 10_000;

/** Returns the renewal time for a certificate that is valid from `validFrom` to `validUntil`. */
export function renewalAt(validFrom: InstantMs, validUntil: InstantMs, random: Random): InstantMs {
  // External CAs backdate less than Shoal does, so assume that at most half of the validity period
  // is backdated.
  const issuedAt = after(validFrom, Math.min(backdateMs, (validUntil - validFrom) / 2));
  const fraction =
    lifetimeFractionMin +
    ((lifetimeFractionMax - lifetimeFractionMin) * random.below(randomSteps)) / randomSteps;
  return after(issuedAt, Math.floor((validUntil - issuedAt) * fraction));
}
