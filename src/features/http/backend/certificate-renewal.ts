/** Checks the content of a certificate's secret as the issuer will, so that its user learns the result at once. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { nextTurn } from "../../../lib/time-slices.ts";
import { readRouting } from "../../../model/http-routes.ts";
import type { Secret, SecretSpec } from "../../../model/secret.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { findCertificateProblem } from "../control/certificate-status.ts";
import { chooseSource } from "../control/hosts.ts";
import { findHost, findSecret, getHttpSettings } from "../control/lookup.ts";
import { judgeSecret } from "../issuer/decisions/secret.ts";
import type { HttpHost } from "../model/host.ts";

/**
 * Throws if a host that serves the secret could not serve `spec`. The secret of a stack is exempt,
 * because its deployment may go on to change the routes.
 */
export async function checkCertificateRenewal(
  view: View,
  secret: Secret,
  spec: SecretSpec,
  now: InstantMs,
): Promise<void> {
  const isNew = spec.data !== "" && spec.data !== secret.spec.data;
  if (!isNew || getStack(secret.spec.labels) !== undefined) return;
  const hosts = [...view.table("httpHosts").all()].filter(
    ({ stack, source }) =>
      stack !== null &&
      source.kind === "secret" &&
      findSecret(view, source.names)?.id === secret.id,
  );
  if (hosts.length === 0) return;
  const { readSecretBundle } = await import("../issuer/adapters/certificate-bundle.ts");
  const bundle = readSecretBundle({ ...secret, spec });
  for (const host of hosts) {
    const { changes, isEarly } = judgeSecret(host, [], { secretName: spec.name, bundle }, now);
    // A certificate that is not valid yet is served once it is.
    if (!changes.issuance?.failureCount || isEarly) continue;
    throw failure(
      "invalid",
      `secret ${spec.name} keeps its content, because ${host.name} could not serve the new one: ${changes.issuance.reason}`,
    );
  }
}

/** `written` has the rows after a deployment of `specs`. The result gives the warnings about its certificates. */
export function reviewCertificates(
  written: View,
  before: View,
  specs: readonly ServiceSpec[],
): (now: InstantMs) => Promise<readonly string[]> {
  const uses = listCertificateUses(written, before, specs);
  return (now) => listCertificateWarnings(uses, now);
}

interface CertificateUse {
  /** The host as it is before the deployment. */
  readonly host: Pick<HttpHost, "name" | "source" | "certificate">;
  readonly secret: Secret;
}

function listCertificateUses(
  written: View,
  before: View,
  specs: readonly ServiceSpec[],
): readonly CertificateUse[] {
  const { acme } = getHttpSettings(before);
  return specs.flatMap(({ labels }) =>
    readRouting(labels).hosts.flatMap((name) => {
      const source = chooseSource(name, labels, acme);
      const secret = source.kind === "secret" ? findSecret(written, source.names) : undefined;
      const row = findHost(before, name);
      const certificate = row?.stack === (getStack(labels) ?? "") ? row.certificate : null;
      return secret === undefined ? [] : { host: { name, source, certificate }, secret };
    }),
  );
}

/** Returns what `shoal http ls` will say about these certificates once the issuer has read them. */
async function listCertificateWarnings(
  uses: readonly CertificateUse[],
  now: InstantMs,
): Promise<readonly string[]> {
  if (uses.length === 0) return [];
  const { readSecretBundle } = await import("../issuer/adapters/certificate-bundle.ts");
  const warnings = new Set<string>();
  for (const secret of new Set(uses.map((use) => use.secret))) {
    await nextTurn();
    const content = { secretName: secret.spec.name, bundle: readSecretBundle(secret) };
    for (const { host } of uses.filter((use) => use.secret === secret)) {
      const { changes } = judgeSecret(host, [], content, now);
      const problem = findCertificateProblem({ ...host, ...changes }, now);
      if (problem !== null) warnings.add(`${host.name}: ${problem.Message}`);
    }
  }
  return [...warnings];
}
