/**
 * The cookie of a visitor to a protected site. A manager signs it, and the HTTP proxy verifies it.
 *
 * Its value is `EXPIRY.EMAIL.SIGNATURE`. EXPIRY is in seconds since 1970. EMAIL is the verified address
 * in base64url, or empty. SIGNATURE is the HMAC-SHA256 of `EXPIRY.EMAIL.HOST` in uppercase hexadecimal.
 */
import { createHmac } from "node:crypto";
import { loginCookiePrefix, type SiteLogin } from "../../login/model/site-login.ts";

export interface SiteCookieKey {
  /** The routes of one host can have different rules, so each set of rules has its own cookie. */
  readonly name: string;
  readonly key: Buffer;
}

export function deriveCookieKey({ secret }: SiteLogin): SiteCookieKey {
  const derive = (purpose: string) => createHmac("sha256", secret).update(purpose).digest();
  return {
    name: `${loginCookiePrefix}-${derive("name").toString("hex", 0, 4)}`,
    key: derive("key"),
  };
}

/** `host` is in lower case, without a port or a final dot. */
export function signSiteCookie(
  { key }: SiteCookieKey,
  host: string,
  email: string | null,
  expiresAtMs: number,
): string {
  // The address becomes the value of a header.
  const safeEmail = email !== null && /^[^\p{Cc}\s]{1,254}$/u.test(email) ? email : "";
  const fields = `${Math.floor(expiresAtMs / 1000)}.${Buffer.from(safeEmail).toString("base64url")}`;
  const signature = createHmac("sha256", key).update(`${fields}.${host}`).digest("hex");
  return `${fields}.${signature.toUpperCase()}`;
}
