/** Decides the next step toward the revocations that a user has requested for a host. */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import { isDrill } from "../../../../manager/common/lookup.ts";
import type { View } from "../../../../store/types.ts";
import { isInService, listServedSerials } from "../../control/revocation.ts";
import { type HttpHost, isServed } from "../../model/host.ts";
import { isOpen, type Revocation } from "../../model/revocation.ts";
import { outageBackoff, retryAfterMsMax } from "../limits.ts";

export type RevocationStep =
  /** The host keeps the certificate for a later route, which must not get a revoked one. */
  | { readonly kind: "discard" }
  | { readonly kind: "revoke"; readonly revocation: Revocation }
  | { readonly kind: "wait"; readonly until: InstantMs | null };

/** A certificate is revoked only once no name serves it. */
export function decideRevocation(view: View, host: HttpHost, now: InstantMs): RevocationStep {
  const { certificate, revocations = [] } = host;
  const open = revocations.filter((one) => isOpen(one, now));
  // A drill has the certificates that the original swarm serves.
  if (open.length === 0 || isDrill(view)) return { kind: "wait", until: null };
  const replaced = open.filter(({ serial }) => serial !== certificate?.serial);
  if (replaced.length < open.length && !isServed(host)) return { kind: "discard" };
  const [revocation] = replaced
    .filter((one) => !(one.isWildcard && isInService(one, listServedSerials(view))))
    .sort((a, b) => (a.failure?.retryAt ?? 0) - (b.failure?.retryAt ?? 0));
  const until = revocation?.failure?.retryAt ?? null;
  if (revocation === undefined || (until !== null && until > now)) return { kind: "wait", until };
  return { kind: "revoke", revocation };
}

export function recordRevocationFailure(
  { failure }: Revocation,
  message: string,
  retryAfterMs: number | null,
  now: InstantMs,
): Revocation["failure"] {
  const { firstMs, factor, longestMs } = outageBackoff;
  const count = failure?.count ?? 0;
  const delayMs = Math.min(longestMs, firstMs * factor ** count);
  const retryAt = after(now, Math.max(delayMs, Math.min(retryAfterMs ?? 0, retryAfterMsMax)));
  return { count: count + 1, message, retryAt };
}
