/** Talks to OpenID Connect providers with openid-client, and verifies their tokens with jose. */
import * as oidc from "openid-client";
import { readBytes } from "../../../../io/http-client/read.ts";
import type { Method, Transport } from "../../../../io/http-client/transport.ts";
import { isUnknownAuthority } from "../../../../io/http-client/transport.ts";
import { systemTls } from "../../../../io/http-client/trust.ts";
import { abbreviate } from "../../../../lib/abbreviate.ts";
import { type Clock, type InstantMs, monotonic } from "../../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../../lib/errors.ts";
import type {
  AuthorizationOptions,
  CodeFlow,
  Discovery,
  Provider,
  Providers,
} from "../../backend/providers.ts";
import { issuersMax } from "../../model/issuer.ts";
import { clockToleranceMs } from "../../model/login.ts";
import { LoginRefusal } from "../../model/refusal.ts";
import type { Claims } from "../../model/rule.ts";
import { type Fetch, TokenVerifier } from "./token-verifier.ts";

/** @limit Logins: Time for a response of a provider, in milliseconds. */
export const providerResponseMs = 10_000;
const responseBytesMax = 512 * 1024;
const metadataLifetimeMs = 10 * 60_000;

interface Connection {
  readonly metadata: oidc.ServerMetadata;
  readonly fetch: Fetch;
  readonly verifier: TokenVerifier;
}
type Redemption = Parameters<Providers["redeemCode"]>[1];

export class OidcProviders implements Providers {
  readonly #transport: Pick<Transport, "send" | "close">;
  readonly #clock: Clock;
  readonly #cache = new Map<string, { connection: Promise<Connection>; openedAt: number }>();

  constructor(transport: Pick<Transport, "send" | "close">, clock: Clock) {
    this.#transport = transport;
    this.#clock = monotonic(clock);
  }

  async discover(provider: Provider): Promise<Discovery> {
    const { metadata, verifier } = await this.#open(provider);
    await verifier.loadKeys().catch((error: unknown) => {
      throw unavailable(provider, error);
    });
    const list = (value: unknown) => (Array.isArray(value) ? value.map(String) : null);
    return {
      url: metadata.issuer,
      claimNames: list(metadata.claims_supported) ?? [],
      scopes: list(metadata.scopes_supported),
      hasCodeFlow: Boolean(metadata.authorization_endpoint && metadata.token_endpoint),
    };
  }

  async verifyToken(
    provider: Provider,
    token: string,
    audience: string,
    now: InstantMs,
  ): Promise<Claims> {
    const { verifier } = await this.#connect(provider);
    return await verifier.verify(token, audience, now).catch((error: unknown) => {
      throw error instanceof LoginRefusal ? error : unavailable(provider, error);
    });
  }

  async createAuthorizationUrl(
    provider: Provider,
    flow: CodeFlow,
    { scopes, asksAgain }: AuthorizationOptions,
  ): Promise<string> {
    const config = configure(await this.#connect(provider), flow.clientId, oidc.None());
    const parameters = {
      redirect_uri: flow.redirectUri,
      scope: [...new Set(["openid", ...scopes])].join(" "),
      state: flow.state,
      nonce: flow.nonce,
      code_challenge: await oidc.calculatePKCECodeChallenge(flow.codeVerifier),
      code_challenge_method: "S256",
      ...(asksAgain && { prompt: "login" }),
    };
    try {
      return oidc.buildAuthorizationUrl(config, parameters).href;
    } catch (error) {
      throw unavailable(provider, error);
    }
  }

  async redeemCode(provider: Provider, flow: Redemption, now: InstantMs): Promise<Claims> {
    const connection = await this.#connect(provider);
    const { config, tokens } = await requestTokens(connection, flow).catch((error: unknown) => {
      throw describeGrantError(provider, error);
    });
    const claims = await this.verifyToken(provider, tokens.id_token ?? "", flow.clientId, now);
    if (connection.metadata.userinfo_endpoint === undefined) return claims;
    const details = await oidc
      .fetchUserInfo(config, tokens.access_token, String(claims["sub"]))
      .catch((error: unknown) => {
        // Some providers refuse this endpoint to a client. One that fails must not cause a wrong refusal.
        const status = findStatus(error);
        if (status !== null && status < 500 && status !== 429) return {} as Claims;
        throw unavailable(provider, error);
      });
    return mergeClaims(claims, details);
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  /** Concurrent logins share one request for the metadata. */
  #connect(provider: Provider): Promise<Connection> {
    const [key, now] = [JSON.stringify(provider), this.#clock.now()];
    const cached = this.#cache.get(key);
    if (cached !== undefined && now - cached.openedAt < metadataLifetimeMs)
      return cached.connection;
    if (this.#cache.size > 2 * issuersMax) this.#cache.clear();
    const connection = this.#open(provider);
    this.#cache.set(key, { connection, openedAt: now });
    connection.catch(() => this.#cache.delete(key));
    return connection;
  }

  async #open(provider: Provider): Promise<Connection> {
    const fetch = this.#createFetch(provider);
    const base = provider.url.replace(/\/$/, "");
    const url = new URL(`${base}/.well-known/openid-configuration`);
    const config = await oidc
      .discovery(url, "shoal", undefined, undefined, { [oidc.customFetch]: fetch })
      .catch((error: unknown) => {
        const status = findStatus(error);
        if (status === null) throw unavailable(provider, error);
        throw failure(
          "unavailable",
          `${url.href} responded with status ${status}, and without the metadata of an OpenID Connect provider; check the issuer's URL`,
        );
      });
    const metadata = config.serverMetadata();
    if (metadata.issuer.replace(/\/$/, "") !== base) {
      throw failure(
        "invalid",
        `the provider at ${provider.url} calls itself ${JSON.stringify(abbreviate(metadata.issuer))}; use that URL for the issuer`,
      );
    }
    if (!URL.canParse(metadata.jwks_uri ?? "")) {
      throw failure("invalid", `the provider at ${provider.url} publishes no keys (jwks_uri)`);
    }
    const keysUrl = new URL(metadata.jwks_uri ?? "");
    const verifier = new TokenVerifier(metadata.issuer, keysUrl, fetch, this.#clock);
    return { metadata, fetch, verifier };
  }

  /** The daemon's transport honors its proxy settings. Each request has a deadline and a size limit. */
  #createFetch({ authorities }: Provider): Fetch {
    return async (url, { method, headers, body }) => {
      if (!url.startsWith("https://")) throw failure("invalid", `${abbreviate(url)} is not HTTPS`);
      const request = {
        method: method as Method,
        url,
        headers: Object.fromEntries(new Headers(headers)),
        ...(body != null && { body: String(body) }),
        redirectsMax: 0,
        signal: AbortSignal.timeout(providerResponseMs),
      };
      const response = await this.#transport.send(request, { ...systemTls, authorities });
      const bytes = await readBytes(response.body, responseBytesMax, new URL(url).pathname);
      const kept = ["content-type", "www-authenticate"].flatMap((name) =>
        response.headers(name).map((value): [string, string] => [name, value]),
      );
      const text = new TextDecoder().decode(bytes);
      return new Response(text || null, { status: response.status, headers: kept });
    };
  }
}

function configure({ metadata, fetch }: Connection, clientId: string, auth: oidc.ClientAuth) {
  const client = { [oidc.clockTolerance]: clockToleranceMs / 1000 };
  const config = new oidc.Configuration(metadata, clientId, client, auth);
  config[oidc.customFetch] = fetch;
  return config;
}

/** A provider announces the ways of sending a secret that it knows, but may allow a client only one. */
async function requestTokens(connection: Connection, flow: Redemption) {
  const attempt = async (auth: oidc.ClientAuth) => {
    const config = configure(connection, flow.clientId, auth);
    const tokens = await oidc.authorizationCodeGrant(
      config,
      new URL(`${flow.redirectUri}?${flow.query}`),
      { pkceCodeVerifier: flow.codeVerifier, expectedNonce: flow.nonce, expectedState: flow.state },
    );
    return { config, tokens };
  };
  const { clientSecret } = flow;
  if (clientSecret === null) return await attempt(oidc.None());
  const methods = connection.metadata.token_endpoint_auth_methods_supported;
  const inBody = () => attempt(oidc.ClientSecretPost(clientSecret));
  if (methods?.includes("client_secret_basic") === false) return await inBody();
  return await attempt(oidc.ClientSecretBasic(clientSecret)).catch((error: unknown) => {
    if (!isClientRefused(error)) throw error;
    return inBody();
  });
}

function isClientRefused(error: unknown): boolean {
  const code = error instanceof oidc.ResponseBodyError ? error.error : "";
  if (code === "invalid_grant") return false;
  return (
    /^(invalid|unauthorized)_client$/.test(code) || [401, 403].includes(findStatus(error) ?? 0)
  );
}

function describeGrantError(provider: Provider, error: unknown): ShoalError {
  if (isClientRefused(error)) {
    return new LoginRefusal(
      "client ID and secret that the provider accepts",
      `${provider.url} does not accept the swarm's client ID or client secret; an admin can correct them with \`shoal issuer update\``,
    );
  }
  if (error instanceof oidc.AuthorizationResponseError || error instanceof oidc.ResponseBodyError) {
    const text = [error.error, error.error_description].filter(Boolean).join(": ");
    const answer = JSON.stringify(abbreviate(text, 200));
    return new LoginRefusal(
      `consent of the provider, which answered ${answer}`,
      `${provider.url} answered ${answer}; sign in again`,
    );
  }
  if (findTransportError(error) !== null || findStatus(error) !== null) {
    return unavailable(provider, error);
  }
  const reason = abbreviate(errorMessage((error as Error).cause ?? error), 200);
  return new LoginRefusal(
    `valid response of the provider: ${reason}`,
    `the response of ${provider.url} is not valid: ${reason}`,
  );
}

/** The signed token takes precedence. The address and its verification must come from one source. */
function mergeClaims(token: Claims, details: Claims): Claims {
  const isOtherAddress = token["email"] !== undefined && token["email"] !== details["email"];
  const source = token["email"] === undefined ? details : token;
  const fallback = isOtherAddress ? undefined : details["email_verified"];
  return { ...details, ...token, email_verified: source["email_verified"] ?? fallback };
}

/** Returns the HTTP status of the response that caused the error, or null. */
function findStatus(error: unknown): number | null {
  const { status, cause } = error as { status?: unknown; cause?: unknown };
  if (typeof status === "number") return status;
  return cause instanceof Response ? cause.status : null;
}

/** The libraries wrap the errors of the fetch function. */
function findTransportError(error: unknown): Error | null {
  if (!(error instanceof Error)) return null;
  if (error instanceof ShoalError || error.name === "TimeoutError") return error;
  return findTransportError(error.cause);
}

function unavailable({ url }: Provider, error: unknown): ShoalError {
  const cause = findTransportError(error) ?? error;
  const status = findStatus(error);
  const reason = status === null ? errorMessage(cause) : `it responded with status ${status}`;
  const advice = isUnknownAuthority(cause)
    ? "give its CA certificate with --ca to `shoal issuer add` or `shoal issuer update`"
    : "check that the managers can reach it, and try again";
  return failure("unavailable", `contacting the provider ${url}: ${reason}; ${advice}`, error);
}
