/** Checks the new content of a certificate's secret as the issuer will, before it replaces the old. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Secret, SecretSpec } from "../../../model/secret.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { decodeSecret, findSecret } from "../control/lookup.ts";
import { judgeSecret } from "../issuer/decisions/secret.ts";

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
  const { readBundle } = await import("../issuer/adapters/certificate-bundle.ts");
  const bundle = readBundle(decodeSecret({ ...secret, spec }), {
    kind: "secret",
    secretId: secret.id,
  });
  for (const host of hosts) {
    const { changes, until } = judgeSecret(host, [], { secretName: spec.name, bundle }, now);
    // A certificate that is not valid yet is served from the time `until`.
    if (!changes.issuance?.failureCount || until !== null) continue;
    throw failure(
      "invalid",
      `secret ${spec.name} keeps its content, because ${host.name} could not serve the new one: ${changes.issuance.reason}`,
    );
  }
}
