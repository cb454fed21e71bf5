/** The warnings about HTTP routes in a manager's `docker info`. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { findCertificateProblem, isNearExpiry } from "./certificate-status.ts";
import { getHttpState, isProxyNeeded } from "./lookup.ts";
import { describeRevocations, listRevocationWarnings } from "./revocation.ts";
import { describeEntryNodes } from "./status.ts";

/** The maximum number of warnings about nodes, and about certificates. */
const warningsMax = 10;

export function listHttpWarnings(view: View, now: InstantMs): readonly string[] {
  const revocations = listRevocationWarnings(describeRevocations(view, null, now));
  const routes = isProxyNeeded(view) ? listRouteWarnings(view, now) : [];
  return [...routes, ...revocations].map((text) => `WARNING: ${text}`);
}

function listRouteWarnings(view: View, now: InstantMs): readonly string[] {
  const entries = describeEntryNodes(view);
  const nodes = entries
    .filter(({ State, Problem }) => State !== "serving" && Problem !== "")
    .map(({ Hostname, State, Problem }) => {
      const effect =
        State === "disconnected" ? "gets no changes of HTTP routes" : "serves no HTTP route";
      return `Entry node ${Hostname} ${effect}: ${Problem}`;
    });
  if (entries.length === 0) nodes.push("No node meets the constraints for entry nodes");
  const hosts = [...view.table("httpHosts").all()].filter(
    ({ stack, source, issuance, certificate }) =>
      stack !== null &&
      source.kind !== "off" &&
      ((issuance?.failureCount ?? 0) > 0 || (certificate && isNearExpiry(certificate, now))),
  );
  const certificates = hosts
    .slice(0, warningsMax)
    .map(
      (host) =>
        `${host.name}: ${findCertificateProblem(host, now)?.Message ?? "the renewal has failed"}`,
    );
  return [
    ...nodes.slice(0, warningsMax),
    ...describeRest(nodes.length, "entry nodes do not serve; see `shoal http nodes`"),
    ...certificates,
    ...describeRest(hosts.length, "certificates have a problem; see `shoal http ls`"),
    ...describeRefusedEmail(view),
  ];
}

function describeRefusedEmail(view: View): readonly string[] {
  const { settings, account } = getHttpState(view);
  const { directory, email, emailRefusal } = account?.registration ?? {};
  const isCurrent = directory === settings.acme.directory && email === settings.acme.email;
  if (!isCurrent || emailRefusal === undefined) return [];
  return [
    `The ACME account is registered without the address ${email}, because ${emailRefusal}; set another one with --acme-email, or remove it with \`shoal swarm update --acme-email=\``,
  ];
}

function describeRest(count: number, text: string): readonly string[] {
  return count > warningsMax ? [`${count - warningsMax} more ${text}`] : [];
}
