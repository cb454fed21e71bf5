/**
 * Obtains and caches the Authorization header for a registry: basic credentials, or a bearer token
 * from its token server.
 */

import { createHash } from "node:crypto";
import { readText } from "../../io/http-client/read.ts";
import { describeRequest, type Transport } from "../../io/http-client/transport.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import type { Challenge } from "./challenge.ts";
import type { Endpoint } from "./endpoints.ts";
import { toLoginError } from "./errors.ts";
import { authorizationsMax, responseBytesMax, tokenSecondsMin } from "./limits.ts";

/**
 * The endpoint, credentials and scope of a request. The scope looks like
 * `repository:library/busybox:pull`, or is "" for a login.
 */
export interface Access {
  readonly endpoint: Endpoint;
  readonly credentials: RegistryCredentials | null;
  readonly scope: string;
}
/**
 * The challenges of a 401 response. After a redirect, the origin may differ from the endpoint's.
 */
export interface OriginChallenge {
  readonly origin: string;
  readonly challenges: readonly Challenge[];
  /**
   * If false, the user's credentials must not be sent to the origin or to a token server that it
   * names.
   */
  readonly isTrusted: boolean;
}
interface Authorization {
  readonly header: string;
  readonly expiresAtMs: number;
  /** The new identity token, or "" if the server issued none. */
  readonly identityToken: string;
}

const clientId = "docker";

export class Authorizations {
  readonly #transport: Transport;
  /**
   * Cached authorizations, keyed by endpoint, challenging origin, scope and credentials. The key
   * includes the credentials so that different users never share an authorization.
   */
  readonly #cache = new Map<string, Authorization>();

  readonly #clock: Pick<Clock, "now">;

  constructor(transport: Transport, clock: Pick<Clock, "now">) {
    this.#transport = transport;
    this.#clock = clock;
  }

  /** Returns the cached Authorization header, or null if there is none or it has expired. */
  cachedHeader(access: Access, origin: string): string | null {
    const authorization = this.#cache.get(cacheKey(access, origin));
    return authorization !== undefined && authorization.expiresAtMs > this.#clock.now()
      ? authorization.header
      : null;
  }

  /** Returns the identity token that the registry issued to replace the password, or "". */
  identityToken(access: Access, origin: string): string {
    return this.#cache.get(cacheKey(access, origin))?.identityToken ?? "";
  }

  /**
   * Obtains an authorization and caches it for `cachedHeader`. Rejects with "unauthorized" if the
   * credentials are refused.
   */
  async authorize(access: Access, challenge: OriginChallenge, signal: AbortSignal): Promise<void> {
    const { origin, challenges, isTrusted } = challenge;
    const credentials = isTrusted ? access.credentials : null;
    const endpoint = { ...access.endpoint, base: origin };
    const authorization = await this.#obtain(
      { ...access, endpoint, credentials },
      challenges,
      signal,
    );
    const key = cacheKey(access, origin);
    this.#cache.delete(key);
    const [oldest] = this.#cache.keys();
    if (this.#cache.size >= authorizationsMax && oldest !== undefined) this.#cache.delete(oldest);
    this.#cache.set(key, authorization);
  }

  async #obtain(
    access: Access,
    challenges: readonly Challenge[],
    signal: AbortSignal,
  ): Promise<Authorization> {
    const { credentials, endpoint } = access;
    const neverExpiring = { expiresAtMs: Number.POSITIVE_INFINITY, identityToken: "" };
    if (credentials !== null && credentials.registryToken !== "") {
      return { ...neverExpiring, header: `Bearer ${credentials.registryToken}` };
    }
    const bearer = challenges.find(({ scheme }) => scheme === "bearer");
    const request = { method: "GET", url: `${endpoint.base}/v2/` } as const;
    if (bearer !== undefined) {
      try {
        return await this.#fetchToken(access, bearer, signal);
      } catch (error) {
        const supportsBasic = challenges.some(({ scheme }) => scheme === "basic");
        if (!supportsBasic || !(error instanceof ShoalError)) throw error;
      }
    }
    if (!challenges.some(({ scheme }) => scheme === "basic")) {
      throw failure(
        "unauthorized",
        `${describeRequest(request)}: the registry requires authorization but offers no supported scheme`,
      );
    }
    if (credentials === null || credentials.username === "") {
      throw failure("unauthorized", `${describeRequest(request)}: no basic auth credentials`);
    }
    return { ...neverExpiring, header: basicAuthHeader(credentials) };
  }

  async #fetchToken(
    access: Access,
    challenge: Challenge,
    signal: AbortSignal,
  ): Promise<Authorization> {
    const { credentials, endpoint, scope } = access;
    const realm = challenge.parameters.get("realm") ?? "";
    const service = challenge.parameters.get("service") ?? "";
    if (!/^https?:\/\//.test(realm) || !URL.canParse(realm)) {
      throw failure("unauthorized", `${endpoint.base}: no realm was specified for a token`);
    }
    if (credentials !== null && realm.startsWith("http:") && endpoint.base.startsWith("https:")) {
      throw failure(
        "unauthorized",
        `${endpoint.base} names the token server ${new URL(realm).origin}: refusing to send credentials over plain HTTP`,
      );
    }
    const scopes = mergeScopes(challenge.parameters.get("scope") ?? "", scope);
    const request = credentials?.identityToken
      ? refreshTokenRequest(realm, service, scopes, credentials.identityToken)
      : tokenRequest(realm, service, scopes, credentials, scope === "");
    const response = await this.#transport.send({ ...request, signal }, endpoint.tls);
    const text = await readText(response.body, responseBytesMax, describeRequest(request));
    if (response.status >= 400) throw toLoginError(response.status, text, describeRequest(request));
    return readToken(text, this.#clock.now());
  }
}

function refreshTokenRequest(
  realm: string,
  service: string,
  scopes: readonly string[],
  identityToken: string,
) {
  const form = new URLSearchParams({
    grant_type: "refresh_token",
    service,
    client_id: clientId,
    scope: scopes.join(" "),
    refresh_token: identityToken,
  });
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  return { method: "POST", url: realm, headers, body: form.toString() } as const;
}

function tokenRequest(
  realm: string,
  service: string,
  scopes: readonly string[],
  credentials: RegistryCredentials | null,
  isLogin: boolean,
) {
  const url = new URL(realm);
  if (service !== "") url.searchParams.append("service", service);
  for (const scope of scopes) url.searchParams.append("scope", scope);
  const hasUsername = credentials !== null && credentials.username !== "";
  if (hasUsername) url.searchParams.append("account", credentials.username);
  if (isLogin) {
    url.searchParams.append("offline_token", "true");
    url.searchParams.append("client_id", clientId);
  }
  const headers: Record<string, string> = hasUsername
    ? { authorization: basicAuthHeader(credentials) }
    : {};
  return { method: "GET", url: url.href, headers } as const;
}

/** Combines the requested scope with any other scopes in the registry's challenge. */
function mergeScopes(challengeScopes: string, requestedScope: string): readonly string[] {
  return [
    ...new Set([requestedScope, ...(requestedScope === "" ? [] : challengeScopes.split(" "))]),
  ].filter(Boolean);
}

function readToken(text: string, now: InstantMs): Authorization {
  let json: Readonly<Record<string, unknown>>;
  try {
    json = (parseLimitedJson(text, "the token server's response") ?? {}) as Readonly<
      Record<string, unknown>
    >;
  } catch (error) {
    throw failure("unavailable", "unable to decode token response: it is not valid JSON", error);
  }
  const token = json["access_token"] || json["token"];
  if (typeof token !== "string") {
    throw failure("unauthorized", "authorization server did not include a token in the response");
  }
  const seconds = Math.max(Number(json["expires_in"] ?? 0) || 0, tokenSecondsMin);
  const identityToken = json["refresh_token"];
  return {
    header: `Bearer ${token}`,
    // Expire 10% early, so that the token does not expire while a request is in flight.
    expiresAtMs: now + seconds * 900,
    identityToken: typeof identityToken === "string" ? identityToken : "",
  };
}

function basicAuthHeader({ username, password }: RegistryCredentials): string {
  return `Basic ${Buffer.from(`${username}:${password}`).toString("base64")}`;
}

function cacheKey({ endpoint, credentials, scope }: Access, origin: string): string {
  return createHash("sha256")
    .update(JSON.stringify([endpoint.base, origin, scope, credentials]))
    .digest("base64");
}
