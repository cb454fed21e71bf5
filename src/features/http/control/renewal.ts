/** Records a user's request for new certificates, which the leader's issuer answers. */

import { command, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { notFoundError, ownsStack, type UserSpec } from "../../access/model/user.ts";
import type { HttpHost } from "../model/host.ts";
import { parseHostName } from "../model/label-parsers.ts";
import type { RenewalRequest } from "../model/status.ts";
import { findHost } from "./lookup.ts";
import { findWildcardOffer } from "./wildcards.ts";

/** A row has a certificate and a key, so a larger request could exceed the size of a Raft entry. */
export const renewalsPerChangeMax = 50;

/** Returns the names that `user` may renew. Throws if one of `names` cannot be renewed. */
export function selectRenewals(
  view: View,
  names: readonly string[] | null,
  user: UserSpec | null,
  now: InstantMs,
): readonly string[] {
  const isOwn = ({ stack }: HttpHost) =>
    stack !== null && (user === null || ownsStack(user, stack));
  if (names === null) {
    return [...view.table("httpHosts").all()]
      .filter((host) => isOwn(host) && findRenewalObstacle(view, host, now) === null)
      .map(({ name }) => name);
  }
  const selected = names.map((text) => {
    const host = requireHost(view, text, user, isOwn);
    const obstacle = findRenewalObstacle(view, host, now);
    if (obstacle === null) return host.name;
    throw failure("invalid", `renewing the certificate of ${host.name}: ${obstacle}`);
  });
  return [...new Set(selected)];
}

/** The error is the same for a name that does not exist and for one of another stack. */
export function requireHost(
  view: View,
  text: string,
  user: UserSpec | null,
  isOwn: (host: HttpHost) => boolean,
): HttpHost {
  const host = findHost(view, parseHostName(text) ?? "");
  if (host !== undefined && isOwn(host)) return host;
  const message = `no route has the host name ${JSON.stringify(text.slice(0, 260))}`;
  if (user === null) throw failure("not-found", say`${message}; see ${command("http ls")}`);
  throw notFoundError(user, message, host?.stack != null);
}

export function findRenewalObstacle(view: View, host: HttpHost, now: InstantMs): string | null {
  const { source, certificate } = host;
  if (source.kind === "off") return "it has none, because shoal.http.tls is off";
  if (source.kind === "secret") {
    return "it comes from a secret; replace its content with `shoal secret update`, or name a new secret in shoal.http.tls";
  }
  const offered = findWildcardOffer(view, host, now)?.certificate;
  if (certificate?.wildcard === undefined || certificate.chainPem !== offered?.chainPem)
    return null;
  return `it is the certificate of ${offered.wildcard}, whose stack can renew it with \`shoal http renew '${offered.wildcard}'\``;
}

export function requestRenewals(
  view: View,
  names: readonly string[],
  now: InstantMs,
): { readonly group: ActionGroup; readonly requests: readonly RenewalRequest[] } {
  const hosts = names.flatMap((name) => findHost(view, name) ?? []);
  return {
    group: hosts.map((host) => updateRow("httpHosts", host, { renewalRequestedAt: now })),
    requests: hosts.map(describeRequest),
  };
}

export function describeRequest({ name, certificate, issuance }: HttpHost): RenewalRequest {
  return { Host: name, Serial: certificate?.serial ?? "", Failures: issuance?.failureCount ?? 0 };
}
