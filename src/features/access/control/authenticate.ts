/** Finds the user that a credential identifies. A user's rights come only from the user's row. */

import type { Principal, UserCredential } from "../../../backend/requests.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { AccessDenied } from "../model/user.ts";
import { authenticateTask } from "./authenticate-task.ts";

const advice = "ask an admin for a new one, which `shoal user context NAME` creates";

/** Throws AccessDenied unless the credential is currently valid. */
export function authenticate(view: View, credential: UserCredential, now: InstantMs): Principal {
  if (credential.kind === "task") return authenticateTask(view, credential);
  if (credential.kind === "untrusted") throw unauthorized("user certificate", credential.reason);
  for (const user of view.table("users").by("certificate", credential.fingerprint)) {
    const certificate = user.certificates.find(
      ({ fingerprint }) => fingerprint === credential.fingerprint,
    );
    if (certificate === undefined) continue;
    if (certificate.expiresAt > now) return { user, credential, certificate };
    throw expired(user.spec.name, certificate.expiresAt);
  }
  if (credential.kind === "sign-in") {
    throw unauthorized("valid certificate", "the certificate of this sign-in is no longer valid");
  }
  // Expired certificates are eventually removed from the row.
  if (credential.expiresAt <= now) throw expired(credential.userName, credential.expiresAt);
  throw unauthorized(
    "unrevoked certificate",
    `the certificate of user ${credential.userName} has been revoked`,
  );
}

function expired(userName: string, expiresAt: InstantMs): AccessDenied {
  return unauthorized(
    "unexpired certificate",
    `the certificate of user ${userName} expired at ${new Date(expiresAt).toISOString()}`,
  );
}

function unauthorized(missing: string, reason: string): AccessDenied {
  return new AccessDenied("unauthorized", missing, `authentication failed: ${reason}; ${advice}`);
}
