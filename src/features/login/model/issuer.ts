/** The OpenID Connect providers whose ID tokens the swarm accepts. */
import { failure } from "../../../lib/errors.ts";
import type { Stored } from "../../../model/stored.ts";
import { type Claims, formatRule, issuerNamePattern, type LoginRule } from "./rule.ts";

export interface IssuerSpec {
  readonly name: string;
  /** The value of the claim `iss`. */
  readonly url: string;
  /** The certificates that the provider is verified with, besides the system's. */
  readonly caPem: string | null;
  /** The swarm's registration at the provider. With it, people sign in; without it, pipelines do. */
  readonly client: IssuerClient | null;
}

export interface IssuerClient {
  readonly id: string;
  /** The name of the secret that holds the client secret. Null for a public client. */
  readonly secretName: string | null;
  /** The scopes to request besides `openid`. */
  readonly scopes: readonly string[];
}

export interface Issuer extends Stored {
  readonly spec: IssuerSpec;
  /** A rule must name one of these claims. See `listOwnerClaims`. */
  readonly ownerClaims: readonly string[];
  /** The claims of its tokens, if the provider is known to announce all of them. */
  readonly claimNames?: readonly string[];
  /** Signs the values that pass through browsers during a login. Only managers have it. */
  readonly flowKey: string;
  /** The cookies of protected sites are signed with a key that is derived from it. Entry nodes receive it. */
  readonly siteKey: string;
}

/** @limit Logins: Issuers. */
export const issuersMax = 20;

/**
 * A service for pipelines signs tokens for all its customers, and a name that is given up can be
 * taken by a stranger. Only these claims say whose job a token belongs to.
 */
const ownerClaimsByService: Readonly<Record<string, readonly string[]>> = {
  "token.actions.githubusercontent.com": ["repository_id", "repository_owner_id"],
  "gitlab.com": ["project_id", "namespace_id"],
};

/** `claimNames` are those that the provider announces, or that one of its tokens has. */
export function listOwnerClaims(
  spec: IssuerSpec,
  claimNames: readonly string[],
): readonly string[] {
  if (spec.client !== null) return [];
  const found = Object.entries(ownerClaimsByService).find(
    ([host, names]) =>
      host === new URL(spec.url).hostname || names.some((name) => claimNames.includes(name)),
  );
  return found?.[1] ?? [];
}

/** Returns why the rule would admit strangers, or null. `claims` are those of a token, if one is at hand. */
export function findRuleWeakness(
  issuer: Issuer,
  rule: LoginRule,
  claims: Claims = {},
): string | null {
  const required =
    issuer.ownerClaims.length > 0
      ? issuer.ownerClaims
      : listOwnerClaims(issuer.spec, Object.keys(claims));
  const namesOwner = rule.claims.some(
    ({ name, pattern }) => required.includes(name) && /^\d+$/.test(pattern),
  );
  if (required.length === 0 || namesOwner) return null;
  return `the rule ${formatRule(rule)} would admit the pipelines of strangers, because anyone can take a free name at ${issuer.spec.url}; add the claim ${required.join(" or ")} with the exact, numeric ID`;
}

/** Throws ShoalError("invalid") for the first validation error. */
export function validateIssuerSpec({ name, url, client }: IssuerSpec): void {
  const refuse = (what: string, text: string, reason: string) =>
    failure("invalid", `invalid ${what} ${JSON.stringify(text.slice(0, 100))}: ${reason}`);
  if (!issuerNamePattern.test(name)) {
    const expected = "1 to 32 lowercase letters, digits or _.-, starting with a letter or digit";
    throw refuse("issuer name", name, `expected ${expected}`);
  }
  const parsed = url.length <= 512 && !/\s/.test(url) && URL.canParse(url) ? new URL(url) : null;
  if (parsed !== null && `${parsed.username}${parsed.password}` !== "") {
    throw failure("invalid", "invalid issuer URL: it must not contain a user name or a password");
  }
  if (parsed?.protocol !== "https:") {
    const reason = "anyone on the path could replace keys that are fetched without HTTPS";
    throw refuse("issuer URL", url, `expected https://HOST[/PATH], because ${reason}`);
  }
  if (/[?#]|\/\.well-known\//.test(url)) {
    throw refuse("issuer URL", url, "expected the issuer alone, without /.well-known/ or a query");
  }
  if (client === null) return;
  if (!/^[ -~]{1,256}$/.test(client.id)) {
    throw refuse("client ID", client.id, "expected 1 to 256 printable ASCII characters");
  }
  const scope = client.scopes.find((entry) => !/^[!#-[\]-~]{1,256}$/.test(entry));
  if (scope !== undefined) throw refuse("scope", scope, "expected one word; repeat the option");
  if (client.scopes.length > 20) throw failure("invalid", "at most 20 scopes are allowed");
}
