/** Applies all rules to the rows. */

import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { clockErrorMsMax } from "../../../model/clock-doubt.ts";
import type { View } from "../../../store/types.ts";
import type { HttpHost } from "../../http/model/host.ts";
import { findReceiverProblem } from "../control/receivers.ts";
import { formatTime, type Receiver, type Subject } from "../model/alert.ts";
import type { RuleName } from "../model/rules.ts";
import { listEntryOutages, listHostOutages } from "./down-services.ts";
import { findImageTrouble } from "./image-troubles.ts";
import { addImpact } from "./impact.ts";
import { findNodeTroubles, type LeaderFacts } from "./node-troubles.ts";
import { findServiceTroubles } from "./service-troubles.ts";
import { findSwarmBackupTroubles } from "./swarm-backup-troubles.ts";
import { Findings } from "./trouble.ts";
import { findVolumeTroubles } from "./volume-troubles.ts";

const expiryWarningMs = 7 * 24 * 3_600_000;

/** Services come last, because they are left out first if there are too many alerts. */
export function* findTroubles(view: View, facts: LeaderFacts, now: InstantMs): Steps<Findings> {
  const findings = new Findings(facts.isClockDoubted);
  yield* findNodeTroubles(findings, view, facts);
  findSwarmBackupTroubles(findings, view, now);
  findImageTrouble(findings, view);
  for (const receiver of view.table("alertReceivers").all())
    findReceiverTrouble(findings, receiver, view);
  for (const volume of [...view.table("volumes").all()]) {
    if (!stackExpires(view, volume.stack)) findVolumeTroubles(findings, volume, view, now);
    yield;
  }
  for (const host of [...view.table("httpHosts").all()]) {
    if (!stackExpires(view, host.stack ?? undefined)) findHostTroubles(findings, host, view, now);
    yield;
  }
  yield* findServiceTroubles(findings, view, now);
  for (const outage of yield* listEntryOutages(view)) findings.outages.push(outage);
  yield* addImpact(findings);
  return findings;
}

function findReceiverTrouble(findings: Findings, receiver: Receiver, view: View): void {
  const { id, spec } = receiver;
  const cause = findReceiverProblem(view, receiver);
  if (cause === null) return;
  const subject: Subject = { kind: "receiver", id, name: spec.name, stack: "" };
  const describe = () => ({ cause });
  findings.add(`receiver/${id}`, [{ rule: "AlertDeliveryFails", subject, describe }]);
}

export function needsCertificate({ stack, source }: HttpHost): boolean {
  return stack !== null && source.kind !== "off";
}

function findHostTroubles(findings: Findings, host: HttpHost, view: View, now: InstantMs): void {
  if (!needsCertificate(host)) return;
  const { id, name, stack, certificate, issuance } = host;
  const rules: RuleName[] = (issuance?.failureCount ?? 0) > 0 ? ["CertificateFailing"] : [];
  // A certificate that is valid for only a few days is renewed later than a week before its end.
  const { notBefore = 0, notAfter = 0 } = certificate ?? {};
  const marginMs = Math.min(expiryWarningMs, (notAfter - notBefore) / 6);
  const isEarly = notBefore - now > clockErrorMsMax;
  if (certificate !== null && findings.isClockDoubted) findings.undecided.add(`host/${id}`);
  else if (isEarly || notAfter - now < marginMs) {
    rules.push("CertificateExpiresSoon");
    if (isEarly || notAfter <= now) findings.outages.push(...listHostOutages(host, view));
  }
  const subject: Subject = { kind: "host", id, name, stack: stack ?? "" };
  const describe = () => {
    const state =
      certificate === null
        ? "it has no certificate"
        : isEarly && !findings.isClockDoubted
          ? `its certificate is not valid before ${formatTime(certificate.notBefore)}`
          : `its certificate is valid until ${formatTime(certificate.notAfter)}`;
    return { cause: issuance?.reason ? `${issuance.reason} (${state})` : state };
  };
  findings.add(
    `host/${id}`,
    rules.map((rule) => ({ rule, subject, describe })),
  );
}
