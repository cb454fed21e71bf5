/** Applies all rules to the rows. */

import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { View } from "../../../store/types.ts";
import type { HttpHost } from "../../http/model/host.ts";
import { formatTime, type Receiver, type Subject } from "../model/alert.ts";
import type { RuleName } from "../model/rules.ts";
import { escalateNodeOutages } from "./node-outages.ts";
import { findNodeTroubles, type RaftFacts } from "./node-troubles.ts";
import { findServiceTroubles } from "./service-troubles.ts";
import { Findings } from "./trouble.ts";
import { findVolumeTroubles } from "./volume-troubles.ts";

const expiryWarningMs = 7 * 24 * 3_600_000;

/** Services come last, because they are left out first if there are too many alerts. */
export function* findTroubles(view: View, raft: RaftFacts, now: InstantMs): Steps<Findings> {
  const findings = new Findings();
  yield* findNodeTroubles(findings, view, raft);
  for (const receiver of view.table("alertReceivers").all())
    findReceiverTrouble(findings, receiver);
  for (const volume of [...view.table("volumes").all()]) {
    findVolumeTroubles(findings, volume, view, now);
    yield;
  }
  for (const host of [...view.table("httpHosts").all()]) {
    findHostTroubles(findings, host, now);
    yield;
  }
  for (const service of [...view.table("services").all()]) {
    yield* findServiceTroubles(findings, service, view, now);
    yield;
  }
  yield* escalateNodeOutages(findings);
  return findings;
}

function findReceiverTrouble(findings: Findings, { id, spec, failure }: Receiver): void {
  if (failure === null) return;
  const subject: Subject = { kind: "receiver", id, name: spec.name, stack: "" };
  const describe = () => ({ cause: failure.error });
  findings.add(`receiver/${id}`, [{ rule: "AlertDeliveryFails", subject, describe }]);
}

export function needsCertificate({ stack, source }: HttpHost): boolean {
  return stack !== null && source.kind !== "off";
}

function findHostTroubles(findings: Findings, host: HttpHost, now: InstantMs): void {
  if (!needsCertificate(host)) return;
  const { id, name, stack, certificate, issuance } = host;
  const rules: RuleName[] = (issuance?.failureCount ?? 0) > 0 ? ["CertificateFailing"] : [];
  // A certificate that is valid for only a few days is renewed later than a week before its end.
  const { notBefore = 0, notAfter = 0 } = certificate ?? {};
  const marginMs = Math.min(expiryWarningMs, (notAfter - notBefore) / 6);
  if (notAfter - now < marginMs) rules.push("CertificateExpiresSoon");
  const subject: Subject = { kind: "host", id, name, stack: stack ?? "" };
  const describe = () => {
    const state = certificate
      ? `its certificate is valid until ${formatTime(certificate.notAfter)}`
      : "it has no certificate";
    return { cause: issuance?.reason ? `${issuance.reason} (${state})` : state };
  };
  findings.add(
    `host/${id}`,
    rules.map((rule) => ({ rule, subject, describe })),
  );
}
