/**
 * The passwords with which users log in to the built-in registry. A token stands for the certificate
 * that has requested it, so it is not stored, and a revocation ends it.
 */

import { createHmac, timingSafeEqual } from "node:crypto";
import { command, say } from "../../../lib/advice.ts";
import { after, type InstantMs } from "../../../lib/clock.ts";
import type { UserAuthority } from "../../../model/cluster.ts";
import { AccessDenied, type UserCertificate } from "../model/user.ts";

/** @limit Built-in registry: Lifetime of a user's token, in milliseconds. */
export const registryTokenLifetimeMs = 3_600_000;

const prefix = "shoal-token.";

export function isRegistryToken(password: string): boolean {
  return password.startsWith(prefix);
}

export function createRegistryToken(
  authority: UserAuthority,
  certificate: UserCertificate,
  now: InstantMs,
): { readonly token: string; readonly expiresAt: InstantMs } {
  const latest = after(now, registryTokenLifetimeMs);
  const expiresAt = Math.floor(Math.min(certificate.expiresAt, latest)) as InstantMs;
  const claims = `${prefix}${certificate.fingerprint}.${expiresAt}`;
  return { token: `${claims}.${sign(authority, claims)}`, expiresAt };
}

/** Returns the fingerprint of the token's certificate. Throws AccessDenied unless the token is valid. */
export function readRegistryToken(
  authority: UserAuthority | undefined,
  token: string,
  now: InstantMs,
): string {
  const [, claims = "", fingerprint = "", expiresAt = "", signature = ""] =
    /^(shoal-token\.(\w{1,64})\.(\d{1,15}))\.([0-9a-f]{64})$/.exec(token) ?? [];
  const isSigned =
    authority !== undefined &&
    claims !== "" &&
    timingSafeEqual(Buffer.from(signature), Buffer.from(sign(authority, claims)));
  if (isSigned && Number(expiresAt) > now) return fingerprint;
  throw new AccessDenied(
    "unauthorized",
    "valid token",
    say`authentication failed: the token ${isSigned ? "has expired" : "is not valid"}; log in with a new one from ${command("registry token")}`,
  );
}

/** Only managers have the authority's key. */
function sign({ keyPem }: UserAuthority, claims: string): string {
  return createHmac("sha256", keyPem).update(claims).digest("hex");
}
