/**
 * Decides when a name uses the certificate of the wildcard above it. Its row then has a copy, so the
 * name keeps a certificate when the wildcard's route is removed.
 */

import { after, type InstantMs } from "../../../lib/clock.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { View } from "../../../store/types.ts";
import { ownsStack } from "../../access/model/user.ts";
import { type Certificate, type HttpHost, isPubliclyTrusted, isServed } from "../model/host.ts";
import { isWildcard, toWildcard } from "../model/label-parsers.ts";
import { followsDirectory } from "./hosts.ts";
import { findHost, getHttpSettings } from "./lookup.ts";

/** A name gets its own certificate this long before the wildcard's expires, at the earliest. */
const fallbackMsMax = 15 * 86_400_000;

export interface WildcardOffer {
  /** The copy for the name's row. */
  readonly certificate: Certificate;
  /** From then on, the name needs another certificate. */
  readonly until: InstantMs;
}

/** Returns the routed wildcard above a name that has no choice of its own in `shoal.http.tls`. */
export function findWildcard(view: View, host: HttpHost): HttpHost | undefined {
  const { name, source } = host;
  if (isWildcard(name) || !name.includes(".") || source.kind === "acme-dns") return undefined;
  const wildcard = findHost(view, toWildcard(name));
  if (wildcard === undefined || !isServed(wildcard) || !followsDirectory(view, host))
    return undefined;
  // An earlier release would order a certificate for each copy.
  return managersHaveLevel(view, featureLevels.frontDoor) ? wildcard : undefined;
}

/** Returns the wildcard's certificate if it is as good as one that the name would get by itself. */
export function findWildcardOffer(
  view: View,
  host: HttpHost,
  now: InstantMs,
): WildcardOffer | null {
  const wildcard = findWildcard(view, host);
  if (wildcard?.certificate == null) return null;
  const { certificate } = wildcard;
  const { notBefore, notAfter } = certificate;
  const until = after(notAfter, -Math.min(fallbackMsMax, Math.floor((notAfter - notBefore) / 6)));
  if (until <= now || !isAsGood(view, host, certificate, wildcard.stack)) return null;
  return { certificate: { ...certificate, wildcard: wildcard.name }, until };
}

/** No stack can choose the content of a certificate that the swarm has obtained, so all may use it. */
function isAsGood(
  view: View,
  host: HttpHost,
  certificate: Certificate,
  stack: string | null,
): boolean {
  const { origin } = certificate;
  if (host.source.kind === "internal") return origin.kind === "internal";
  if (origin.kind === "acme") {
    return (
      origin.directory === getHttpSettings(view).acme.directory || isPubliclyTrusted(certificate)
    );
  }
  return isPubliclyTrusted(certificate) && (stack === host.stack || !hasDeployer(view, stack));
}

/** A deployer must not supply the key for the names of another stack. */
function hasDeployer(view: View, stack: string | null): boolean {
  return [...view.table("users").all()].some(
    ({ spec }) => spec.role === "deployer" && ownsStack(spec, stack ?? ""),
  );
}
