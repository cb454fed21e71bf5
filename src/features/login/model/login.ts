/** The record of one login. It makes a token single-use, and says what the login may do. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Stored } from "../../../model/stored.ts";
import type { UserCertificate } from "../../access/model/user.ts";
import type { Identity } from "./identity.ts";

/** The rights of a user, which a rule has given to an identity. */
export interface Admission {
  readonly userId: string;
  readonly issuerId: string;
  readonly rule: string;
  /** The value of `getRuleVersion` at the time of the login. */
  readonly ruleVersion: number;
  readonly identity: Identity;
  readonly expiresAt: InstantMs;
  /** The SHA-256 of the only public key that can get the certificate. Null for a session of the dashboard. */
  readonly keyId: string | null;
  /** Null for a session of the dashboard, and until the CLI has collected its certificate. */
  readonly certificate: UserCertificate | null;
  /** Set if this login alone has been revoked. */
  readonly isRevoked?: true;
}

/** The ID is the SHA-256 of what may be used only once: a token, a key or a code. */
export interface Login extends Stored {
  /** Null for a visit to a site. */
  readonly admission: Admission | null;
  /** After this time, neither the admission nor what the ID stands for is valid. */
  readonly keptUntil: InstantMs;
}

/** @limit Logins: Lifetime of a pipeline's certificate, in milliseconds. */
export const pipelineLifetimeMs: number = 3_600_000;
/** @limit Logins: Lifetime of a person's login, in milliseconds. It applies to the CLI, the dashboard and sites. */
export const personLifetimeMs: number = 12 * 3_600_000;
/** @limit Logins: Time in which a person must complete a login, in milliseconds. */
export const flowLifetimeMs: number = 10 * 60_000;
/** @limit Logins: Unexpired logins of a user. */
export const userLoginsMax = 5_000;
/** @limit Logins: Unexpired logins of the swarm. A visit to a site counts for a few minutes. */
export const loginsMax = 20_000;
/** @limit Logins: Size of an ID token, in bytes. */
export const tokenBytesMax: number = 16 * 1024;
/** The difference that is tolerated between the clocks of an issuer and the managers. */
export const clockToleranceMs: number = 60_000;

/** Returns the audience that the token of a pipeline must have. */
export function getAudience(swarmId: string): string {
  return `shoal:${swarmId}`;
}

/** Returns the number by which a login is revoked. A session of the dashboard has no certificate. */
export function getSerial({ id, admission }: Login): string {
  return admission?.certificate?.serial ?? id.slice(0, 32);
}
