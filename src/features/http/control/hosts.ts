/**
 * Keeps one row for each host name. The row decides which stack's routes are served, so a rollback
 * or two concurrent deployments cannot take a name from its stack.
 */

import type { InstantMs } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { type Controller, type Decision, noChange } from "../../../manager/common/controller.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { listCandidateNames } from "../../../model/depends-on.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { findTcpScheme, isPlainHttp, readRouting } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { asServed, getServedSpec, listClaimedHosts } from "../../../model/served-spec.ts";
import type { Service } from "../../../model/service.ts";
import { compareCreation, type Labels } from "../../../model/stored.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import {
  type CertificateSource,
  type HttpHost,
  isLoopbackName,
  isPrivateName,
} from "../model/host.ts";
import { isWildcard } from "../model/label-parsers.ts";
import { type AcmeSettings, isLetsEncrypt } from "../model/settings.ts";
import { findBuiltInTarget, findHost, getHttpSettings } from "./lookup.ts";

/** The controller's keys are host names. */
export const httpHostController: Controller = {
  name: "http-hosts",
  keysForChange(change, view) {
    if (change.table === "httpHosts") return [(change.after ?? change.before)?.name ?? ""];
    if (change.table === "http") {
      return isDeepEqual(change.before?.settings, change.after?.settings) ? [] : listNames(view);
    }
    if (change.table !== "services") return [];
    const hosts = [change.before, change.after].flatMap(listClaimedHosts);
    return hosts.length === 0 || hasSameLabels(change.before, change.after) ? [] : hosts;
  },
  keysAtStart: listNames,
  reconcile(name, view, now, random) {
    if (!managersHaveLevel(view, featureLevels.http)) return noChange;
    const row = findHost(view, name);
    const claim = decideClaim(view, name);
    if (claim === null) return row === undefined ? noChange : release(row, now);
    if (row === undefined) {
      const empty = { certificate: null, issuance: null, renewalRequestedAt: null };
      return write(insertRow("httpHosts", { id: random.id(), name, ...claim, ...empty }));
    }
    if (row.stack === claim.stack && isDeepEqual(row.source, claim.source)) return noChange;
    // A certificate from a secret belongs to the stack that provided it.
    const isForeign = row.stack !== claim.stack && row.certificate?.origin.kind === "secret";
    return write(
      updateRow("httpHosts", row, { ...claim, ...(isForeign && { certificate: null }) }),
    );
  },
};

/** Compares the labels of the requested specs, and those of the served ones. */
export function hasSameLabels(before: Service | null, after: Service | null): boolean {
  const read = (row: Service | null) => row && [row.spec.labels, getServedSpec(row).labels];
  return isDeepEqual(read(before), read(after));
}

export function getOwner({ spec }: Pick<Service, "spec">): string {
  return getStack(spec.labels) ?? "";
}

/** Returns the services that name the host in a label, oldest first. */
export function listClaimants(view: View, name: string): readonly Service[] {
  return [...view.table("services").by("http-host", name)].sort(compareCreation);
}

/** Returns the owner and the certificate source of a name, or null if no route uses it. */
export function decideClaim(
  view: View,
  name: string,
): { readonly stack: string; readonly source: CertificateSource } | null {
  const settings = getHttpSettings(view);
  if (findBuiltInTarget(settings, name) !== undefined) {
    return { stack: "", source: chooseSource(name, {}, settings.acme) };
  }
  // A name that only a waiting update has gets its certificate in advance.
  const claimants = listClaimants(view, name).map((service) =>
    readRouting(getServedSpec(service).labels).hosts.includes(name) ? asServed(service) : service,
  );
  const current = findHost(view, name)?.stack;
  const first = claimants.find((service) => getOwner(service) === current) ?? claimants[0];
  if (first === undefined) return null;
  const stack = getOwner(first);
  // The name has a certificate while any of its routes uses HTTPS.
  const secure = claimants.filter(
    (service) => getOwner(service) === stack && !isPlainHttp(service.spec.labels),
  );
  const choosing =
    secure.find(({ spec }) => readLabel(shoalLabels.httpTls, spec.labels)) ?? secure[0] ?? first;
  return { stack, source: chooseSource(name, choosing.spec.labels, settings.acme) };
}

/** Returns true if the swarm's ACME directory decides where the name's certificate comes from. */
export function followsDirectory(view: View, { name, stack, source }: HttpHost): boolean {
  if (stack === null) return false;
  if (source.kind !== "internal") return source.kind === "acme-http" || source.kind === "acme-dns";
  return !listClaimants(view, name).some(
    (service) =>
      getOwner(service) === stack &&
      readLabel(shoalLabels.httpTls, service.spec.labels)?.kind === "internal",
  );
}

export function chooseSource(name: string, labels: Labels, acme: AcmeSettings): CertificateSource {
  if (findTcpScheme(labels, name) === "passthrough") return { kind: "off" };
  const choice = readLabel(shoalLabels.httpTls, labels) ?? { kind: "auto" };
  const swarmJob = acme.dnsJob === null ? [] : [acme.dnsJob.toLowerCase()];
  switch (choice.kind) {
    case "secret":
      return { kind: "secret", names: listCandidateNames(choice.name, labels) };
    case "dns": {
      const names = choice.job === null ? swarmJob : listCandidateNames(choice.job, labels);
      return { kind: "acme-dns", names };
    }
    case "auto": {
      // A company's own certificate authority does issue certificates for private names.
      const isPublicCa = isLetsEncrypt(acme.directory);
      if (isLoopbackName(name) || (isPublicCa && isPrivateName(name))) return { kind: "internal" };
      return isWildcard(name) ? { kind: "acme-dns", names: swarmJob } : { kind: "acme-http" };
    }
    default:
      return { kind: choice.kind };
  }
}

/**
 * A certificate authority limits the orders for a name, so its certificate and the record of failed
 * attempts are kept for the next deployment. The row also stays until its revocations have ended.
 */
function release(row: HttpHost, now: InstantMs): Decision {
  const { certificate, issuance, revocations = [] } = row;
  // A certificate from a secret must not outlive the route, because the secret can be removed.
  const isKept = certificate?.origin.kind === "acme" && certificate.wildcard === undefined;
  const keptUntil = Math.max(
    isKept ? certificate.notAfter : 0,
    issuance === null && revocations.length === 0 ? 0 : row.meta.updatedAt + unusedIssuanceMs,
    ...revocations.map(({ credentials, notAfter }) => (credentials === null ? 0 : notAfter)),
  ) as InstantMs;
  if (row.stack !== null && (issuance !== null || keptUntil > now)) {
    const kept = isKept ? certificate : null;
    return write(updateRow("httpHosts", row, { stack: null, certificate: kept }));
  }
  return keptUntil > now
    ? { groups: [], requeueAt: keptUntil }
    : write(removeRow("httpHosts", row));
}

/** Let's Encrypt counts failed validations per hour. */
const unusedIssuanceMs = 3_600_000;

function write(action: Action): Decision {
  return { groups: [[action]], requeueAt: null };
}

function listNames(view: View): ReadonlySet<string> {
  const names = new Set(
    Object.values(getHttpSettings(view).builtInHosts).filter((n) => n !== null),
  );
  for (const { name } of view.table("httpHosts").all()) names.add(name);
  for (const service of view.table("services").by("routed", "yes")) {
    for (const name of listClaimedHosts(service)) names.add(name);
  }
  return names;
}
