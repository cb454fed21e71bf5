/** What the OpenID Connect providers of the tests have in common: their client, accounts and keys. */
import { generateKeyPairSync, randomUUID, type webcrypto } from "node:crypto";
import type { Browser } from "../../../../cluster-tests/lib/browser.ts";
import type { HttpsServer } from "./test-ca.ts";

export const client = { id: "shoal", secret: "secret-of-the-test-client" } as const;
/** The scopes that release the claims of an account. */
export const scopes: readonly string[] = ["openid", "email", "groups"];
/** The password of every account. */
export const password = "password-of-a-test-account";

export type AccountName = "ann" | "bob" | "eve";

export interface Account {
  readonly email: string;
  readonly email_verified: boolean;
  readonly groups: readonly string[];
}

export const accounts: Readonly<Record<AccountName, Account>> = {
  ann: { email: "ann@corp.test", email_verified: true, groups: ["developers", "staff"] },
  bob: { email: "bob@corp.test", email_verified: true, groups: ["guests"] },
  /** She has entered Ann's address, and has not verified it. */
  eve: { email: "ann@corp.test", email_verified: false, groups: ["guests"] },
};

export interface ProviderOptions {
  /** The IP address on which the provider listens. The default is 127.0.0.1. */
  readonly address?: string;
  /** The only addresses to which the provider returns a browser. */
  readonly redirectUris: readonly string[];
}

/** `url` is the issuer. */
export interface TestProvider extends HttpsServer {
  /** Signs with a new key from now on, and no longer publishes the old one. */
  rotateKey(): Promise<void>;
  /**
   * Waits for the provider's login form, completes it, and resolves when the browser has left the
   * provider. The browser then forgets its session there, so that the next login shows the form.
   */
  signIn(browser: Browser, account: AccountName): Promise<void>;
}

/** Returns a private RSA key with a new ID. */
export function createSigningKey(): webcrypto.JsonWebKey & { readonly kid: string } {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { ...privateKey.export({ format: "jwk" }), kid: randomUUID(), alg: "RS256", use: "sig" };
}

/** Returns an expression that is true in a page that has loaded from another origin than `url`. */
export function hasLeft(url: string): string {
  const origin = JSON.stringify(new URL(url).origin);
  return `location.origin !== ${origin} && document.readyState === "complete"`;
}
