/** What `shoal login`, the dashboard's page and the managers tell each other before a login. */
import type { IdentityJson } from "./identity.ts";

export const loginPaths = {
  /** `GET`, on the listener for users and on the dashboard. */
  info: "/login/info",
  /** `POST`, on the listener for users. */
  certificate: "/login/certificate",
  /** The pages under the dashboard's host name. */
  start: "/login",
  callback: "/login/callback",
  confirm: "/login/confirm",
} as const;

export interface LoginInfo {
  /** The audience that the token of a pipeline must have. */
  readonly Audience: string;
  /** The certificate authorities for users in PEM format. There are two during a rotation. */
  readonly Authorities: readonly string[];
  /** The `host:port` of the managers' listeners for users. */
  readonly Addresses: readonly string[];
  /** The names of the issuers at which people sign in. */
  readonly Issuers: readonly string[];
  /** The page on which people sign in, or null if the dashboard has no host name. */
  readonly URL: string | null;
}

export interface CertificateRequestJson {
  readonly CSR: string;
  /** The name under which the client reaches the manager. */
  readonly Host: string;
  /** The ID token of a pipeline. Without it, a person must have confirmed the key in a browser. */
  readonly Token?: string;
  readonly User?: string;
}

/** The response has status 202 and no body while the key is not confirmed. */
export interface CertificateJson {
  readonly User: string;
  readonly Identity: IdentityJson;
  readonly Certificate: string;
  readonly Authorities: readonly string[];
  readonly ExpiresAt: string;
}

/** Returns the code that both the terminal and the browser show, such as `WDJB-MJHT`. */
export function getConfirmationCode(keyId: string): string {
  // Without vowels, the letters form no words (RFC 8628, section 6.1).
  const letters = "BCDFGHJKLMNPQRSTVWXZ";
  const code = Array.from({ length: 8 }, (_, index) =>
    letters.charAt(Number.parseInt(keyId.slice(4 * index, 4 * index + 4), 16) % letters.length),
  ).join("");
  return `${code.slice(0, 4)}-${code.slice(4)}`;
}
