/** What the managers ask an OpenID Connect provider. node/adapters/oidc-providers.ts implements it. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { getHttpState } from "../../http/control/lookup.ts";
import type { IssuerSpec } from "../model/issuer.ts";
import type { Claims } from "../model/rule.ts";

export interface Provider {
  readonly url: string;
  /** The certificates that its server is verified with, besides the system's. */
  readonly authorities: readonly string[];
}

export interface Discovery {
  /** The exact value of the claim `iss`, which can differ from the given URL by a final slash. */
  readonly url: string;
  readonly claimNames: readonly string[];
  /** Null if the provider does not announce them. */
  readonly scopes: readonly string[] | null;
  readonly hasCodeFlow: boolean;
}

/** The values of one run of the authorization code flow. */
export interface CodeFlow {
  readonly clientId: string;
  readonly redirectUri: string;
  readonly state: string;
  readonly nonce: string;
  readonly codeVerifier: string;
}

export interface AuthorizationOptions {
  readonly scopes: readonly string[];
  /** If true, the provider asks for an account even if the person is signed in there. */
  readonly asksAgain: boolean;
}

/** The methods reject with LoginRefusal for a bad token or code, and with "unavailable" if the provider fails. */
export interface Providers {
  /** Fetches the provider's metadata and keys, without a cache. */
  discover(provider: Provider): Promise<Discovery>;
  verifyToken(provider: Provider, token: string, audience: string, now: InstantMs): Promise<Claims>;
  createAuthorizationUrl(
    provider: Provider,
    flow: CodeFlow,
    options: AuthorizationOptions,
  ): Promise<string>;
  /** `query` is that of the provider's redirect. The claims include those of the UserInfo endpoint. */
  redeemCode(
    provider: Provider,
    flow: CodeFlow & { readonly clientSecret: string | null; readonly query: string },
    now: InstantMs,
  ): Promise<Claims>;
  close(): Promise<void>;
}

/** Most swarms have no issuer, so the libraries are loaded on first use. */
export type LoadProviders = () => Promise<Providers>;

/** The provider may be a site of this swarm, with a certificate of the swarm's own authority. */
export function toProvider(view: View, { url, caPem }: IssuerSpec): Provider {
  const siteAuthority = getHttpState(view).authority?.certificatePem;
  return { url, authorities: [caPem, siteAuthority].flatMap((pem) => pem ?? []) };
}
