/** One attempt to revoke a certificate (RFC 8555, section 7.6). A new leader can repeat it safely. */
import { X509Certificate } from "node:crypto";
import { errorMessage } from "../../../../lib/errors.ts";
import { getHttpSettings } from "../../control/lookup.ts";
import type { Revocation } from "../../model/revocation.ts";
import type { AcmeConnection } from "../adapters/acme-connection.ts";
import { AttemptError } from "../attempt-error.ts";
import { recordRevocationFailure } from "../decisions/revocation.ts";
import type { HostRecord } from "./host-record.ts";
import type { AttemptParts } from "./order-attempt.ts";

/** The reason code of RFC 5280, section 5.3.1. */
const keyCompromise = 1;

export async function attemptRevocation(
  { context, accounts }: AttemptParts,
  host: HostRecord,
  { serial, directory, credentials }: Revocation,
): Promise<void> {
  if (credentials === null) return;
  const { store, clock, log } = context;
  const save = (change: (revocation: Revocation) => Partial<Revocation>) =>
    host.save(() => ({
      revocations: host.revocations.map((one) =>
        one.serial === serial ? { ...one, ...change(one) } : one,
      ),
    }));
  const acme = { ...getHttpSettings(store.view()).acme, directory };
  try {
    // The certificate's own key proves the compromise, and needs no account at that server.
    await accounts.withKey(acme, credentials.keyPem, (connection) =>
      revoke(connection, credentials.certificatePem),
    );
  } catch (error) {
    context.signal.throwIfAborted();
    const message = errorMessage(error);
    log.warn({ host: host.name, serial, error: message }, "revoking a certificate failed");
    const retryAfterMs = error instanceof AttemptError ? error.problem.retryAfterMs : null;
    return await save((one) => ({
      failure: recordRevocationFailure(one, message, retryAfterMs, clock.now()),
    }));
  }
  log.info({ host: host.name, serial }, "a certificate was revoked");
  await save(() => ({ credentials: null, failure: null }));
}

async function revoke(connection: AcmeConnection, certificatePem: string): Promise<void> {
  const certificate = new X509Certificate(certificatePem).raw.toString("base64url");
  const url = await connection.getResourceUrl("revokeCert");
  try {
    const { status } = await connection.post(url, { certificate, reason: keyCompromise }, null);
    if (status === 200) return;
    throw new AttemptError("outage", `${connection.host} has answered with status ${status}`);
  } catch (error) {
    if (!(error instanceof AttemptError && error.problem.type === "alreadyRevoked")) throw error;
  }
}
