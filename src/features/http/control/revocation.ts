/** Records a user's request to revoke certificates, and describes how far the leader has come. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { isDrill } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { ownsStack, type UserSpec } from "../../access/model/user.ts";
import { type Certificate, type HttpHost, isServed } from "../model/host.ts";
import { isWildcard } from "../model/label-parsers.ts";
import { isOpen, type Revocation, revocationsMax } from "../model/revocation.ts";
import type { RevocationRequest, RevocationStatus } from "../model/status.ts";
import { formatTime } from "./certificate-status.ts";
import { findHost } from "./lookup.ts";
import { describeRequest, findRenewalObstacle, requireHost } from "./renewal.ts";

/** A name without a route keeps its certificate, but has no stack, so only an admin can revoke it. */
function isOwn({ stack }: HttpHost, user: UserSpec | null): boolean {
  return user === null || (stack !== null && ownsStack(user, stack));
}

/** Returns the names whose certificates `user` asks to revoke. Null means all. */
export function selectRevocations(
  view: View,
  names: readonly string[] | null,
  user: UserSpec | null,
  now: InstantMs,
): readonly string[] {
  requireLevel(view, featureLevels.frontDoor, "the revocation of certificates");
  if (isDrill(view)) {
    const reason =
      "this swarm is a drill, and the original one still serves them; revoke them there";
    throw failure("failed-precondition", `revoking certificates: ${reason}`);
  }
  const hasAny = ({ certificate, revocations = [] }: HttpHost) =>
    (certificate !== null && certificate.notAfter > now) ||
    revocations.some((one) => isOpen(one, now));
  const hosts =
    names?.map((text) => requireHost(view, text, user, (host) => isOwn(host, user))) ??
    [...view.table("httpHosts").all()].filter((host) => isOwn(host, user) && hasAny(host));
  const bare = hosts.find((host) => !hasAny(host));
  if (bare !== undefined) {
    throw failure(
      "invalid",
      `revoking the certificate of ${bare.name}: it has no valid certificate`,
    );
  }
  const selected = new Set(hosts.map(({ name }) => name));
  // A name that follows a selected wildcard gets its new certificate without a request.
  const isCovered = (host: HttpHost) =>
    selected.has(findOriginal(view, host)?.name ?? "") &&
    findRenewalObstacle(view, host, now) !== null &&
    !host.revocations?.some((one) => isOpen(one, now));
  return [...new Set(hosts.filter((host) => !isCovered(host)).map(({ name }) => name))];
}

/** Returns the wildcard whose current certificate the host has. */
function findOriginal(view: View, { certificate }: HttpHost): HttpHost | undefined {
  const wildcard = findHost(view, certificate?.wildcard ?? "");
  return wildcard?.certificate?.chainPem === certificate?.chainPem ? wildcard : undefined;
}

/** `selected` has all names of the user's request, of which `names` are a part. */
export function requestRevocations(
  view: View,
  names: readonly string[],
  selected: ReadonlySet<string>,
  now: InstantMs,
): { readonly group: ActionGroup; readonly requests: readonly RevocationRequest[] } {
  const results = names
    .flatMap((name) => findHost(view, name) ?? [])
    .map((host) => requestRevocation(view, host, selected, now));
  return {
    group: results.flatMap(({ group }) => group),
    requests: results.map(({ request }) => request),
  };
}

function requestRevocation(
  view: View,
  host: HttpHost,
  selected: ReadonlySet<string>,
  now: InstantMs,
): { readonly group: ActionGroup; readonly request: RevocationRequest } {
  const { certificate } = host;
  const isValid = certificate !== null && certificate.notAfter > now;
  const original = findOriginal(view, host);
  const isCovered = selected.has(original?.name ?? "");
  // A request also ends the wait of earlier revocations.
  const open = (host.revocations ?? [])
    .filter((one) => isOpen(one, now))
    .map((one) => ({ ...one, failure: null }));
  const isSubject = isValid && !isCovered;
  const Obstacle = isSubject ? findObstacle(certificate, original, open) : "";
  const added = isSubject && Obstacle === "" ? toRevocations(host.name, certificate, open) : [];
  const revocations = [...open, ...added];
  // An ACME certificate that is replaced without a record could never be revoked.
  const isLost = Obstacle !== "" && certificate?.origin.kind === "acme";
  const Renews =
    isValid && !isLost && isServed(host) && findRenewalObstacle(view, host, now) === null;
  const changes = {
    ...(revocations.length > 0 && { revocations }),
    ...(Renews && { renewalRequestedAt: now }),
  };
  const Revocations = revocations.map(({ serial }) => serial);
  return {
    group: Object.keys(changes).length === 0 ? [] : [updateRow("httpHosts", host, changes)],
    request: { ...describeRequest(host), Renews, Revocations, Obstacle },
  };
}

/** Returns why the certificate cannot be revoked, or an empty text. */
function findObstacle(
  { origin, notAfter, serial }: Certificate,
  original: HttpHost | undefined,
  open: readonly Revocation[],
): string {
  if (original !== undefined) {
    return `it is the certificate of ${original.name}, whose stack can revoke it with \`shoal http renew --revoke '${original.name}'\``;
  }
  const end = formatTime(notAfter);
  if (origin.kind === "internal") {
    return `the swarm's CA has no revocation list, so clients that trust it accept the old certificate until ${end}; to end that sooner, get the certificate from an ACME server or a secret, and remove the swarm's CA from the clients`;
  }
  if (origin.kind === "secret") {
    return `it comes from a secret, and is valid until ${end}; replace the secret with a new key and certificate, and have its issuer revoke the serial number ${serial}`;
  }
  return open.length < revocationsMax || open.some((one) => one.serial === serial)
    ? ""
    : `the name already has ${revocationsMax} revocations that are not finished; see \`shoal http ls\``;
}

function toRevocations(
  name: string,
  certificate: Certificate,
  open: readonly Revocation[],
): Revocation[] {
  const { origin, serial, notAfter, chainPem, keyPem } = certificate;
  if (origin.kind !== "acme" || open.some((one) => one.serial === serial)) return [];
  const [certificatePem = ""] = chainPem.split(/(?<=-----END CERTIFICATE-----)/);
  const { directory } = origin;
  return [
    {
      serial,
      notAfter,
      directory,
      isWildcard: isWildcard(certificate.wildcard ?? name),
      credentials: { certificatePem, keyPem },
      failure: null,
    },
  ];
}

/** Returns the certificates that are in service, in a form that `isInService` can search. */
export function listServedSerials(view: View): ReadonlySet<string> {
  const served = [...view.table("httpHosts").all()].filter(isServed);
  return new Set(
    served.flatMap(({ certificate }) =>
      certificate?.origin.kind === "acme"
        ? `${certificate.origin.directory} ${certificate.serial}`
        : [],
    ),
  );
}

export function isInService(
  { directory, serial }: Revocation,
  served: ReadonlySet<string>,
): boolean {
  return served.has(`${directory} ${serial}`);
}

export function describeRevocations(
  view: View,
  user: UserSpec | null,
  now: InstantMs,
): readonly RevocationStatus[] {
  const hosts = [...view.table("httpHosts").all()].filter(
    (host) => host.revocations !== undefined && isOwn(host, user),
  );
  const served = hosts.length === 0 ? new Set<string>() : listServedSerials(view);
  return hosts.flatMap((host) =>
    (host.revocations ?? []).map((revocation) => ({
      Host: host.name,
      Serial: revocation.serial,
      ...judgeRevocation(host, revocation, served, now),
    })),
  );
}

function judgeRevocation(
  host: HttpHost,
  revocation: Revocation,
  served: ReadonlySet<string>,
  now: InstantMs,
): Pick<RevocationStatus, "State" | "Reason"> {
  const { credentials, failure: failed, serial } = revocation;
  if (credentials === null) return { State: "revoked", Reason: "" };
  if (!isOpen(revocation, now)) return { State: "expired", Reason: "" };
  if (isInService(revocation, served)) {
    const Reason =
      isServed(host) && host.certificate?.serial === serial
        ? "it is served until the name has a new certificate"
        : "it is served until the names under the wildcard have new certificates";
    return { State: "waiting", Reason };
  }
  if (failed === null) return { State: "pending", Reason: "the ACME server has not answered yet" };
  return {
    State: "failing",
    Reason: `${failed.message}; the next attempt is at ${formatTime(failed.retryAt)}`,
  };
}

/** @limit HTTP settings and access logs: Warnings about revocations that are not finished. */
const revocationWarningsMax = 10;

export function listRevocationWarnings(
  revocations: readonly RevocationStatus[],
): readonly string[] {
  const open = revocations.filter(({ Reason }) => Reason !== "");
  const rest = open.length - revocationWarningsMax;
  return [
    ...open
      .slice(0, revocationWarningsMax)
      .map(
        ({ Host, Serial, Reason }) =>
          `${Host}: certificate ${Serial} is not revoked yet: ${Reason}`,
      ),
    ...(rest > 0 ? [`${rest} more certificates are not revoked yet`] : []),
  ];
}
