/** Finds the user that a credential identifies. A user's rights come only from the user's row. */

import type { Principal, UserCredential } from "../../../backend/requests.ts";
import { command, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { AccessDenied } from "../model/user.ts";
import { authenticateTask } from "./authenticate-task.ts";
import { findAdmittedUser } from "./logins.ts";

const adminAdvice = say`ask an admin for a new one, which ${command("user context", null, { rest: [{ placeholder: "NAME" }] })} creates`;
const loginAdvice = say`log in again with ${command("login", null, { rest: [{ placeholder: "HOST" }] })}`;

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
  for (const { admission } of view.table("logins").by("certificate", credential.fingerprint)) {
    const user = admission && findAdmittedUser(view, admission);
    if (admission === null || user === null) {
      throw loginEnded("unrevoked login", "has been revoked, or its rule or issuer was removed");
    }
    const { identity, certificate, expiresAt } = admission;
    if (expiresAt > now) return { user, credential, certificate, identity };
    throw loginEnded("unexpired login", `expired at ${new Date(expiresAt).toISOString()}`);
  }
  if (credential.kind === "sign-in") {
    throw unauthorized("valid certificate", "the certificate of this sign-in is no longer valid");
  }
  // Expired certificates and logins are eventually removed.
  if (credential.expiresAt <= now) {
    const [user] = view.table("users").by("name", credential.userName);
    throw expired(credential.userName, credential.expiresAt, Boolean(user?.spec.trust?.length));
  }
  throw unauthorized(
    "unrevoked certificate",
    `the certificate of user ${credential.userName} has been revoked`,
  );
}

function expired(userName: string, expiresAt: InstantMs, hasLogins = false): AccessDenied {
  return unauthorized(
    "unexpired certificate",
    `the certificate of user ${userName} expired at ${new Date(expiresAt).toISOString()}`,
    hasLogins ? say`${loginAdvice}, or ${adminAdvice}` : adminAdvice,
  );
}

function loginEnded(missing: string, reason: string): AccessDenied {
  return unauthorized(missing, `this login ${reason}`, loginAdvice);
}

function unauthorized(missing: string, reason: string, advice = adminAdvice): AccessDenied {
  return new AccessDenied(
    "unauthorized",
    missing,
    say`authentication failed: ${reason}; ${advice}`,
  );
}
