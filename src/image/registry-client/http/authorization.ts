/** The Authorization header that a registry wants: name and password, or a token of the server that it names. */

import { createHash } from "node:crypto";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { parseLimitedJson } from "../../../lib/json-limits.ts";
import type { RegistryCredentials } from "../../../model/registry.ts";
import type { Endpoint } from "../endpoints.ts";
import { answerBytesMax, authorizationsMax, tokenSecondsMin } from "../limits.ts";
import { loginRefusalOf } from "../refusal.ts";
import type { Challenge } from "./challenge.ts";
import { readText } from "./read.ts";
import { shown, type Transport } from "./transport.ts";

/** The account that asks an endpoint, and the scope: `repository:library/busybox:pull`, or "" for a login. */
export interface Access {
  readonly endpoint: Endpoint;
  readonly credentials: RegistryCredentials | null;
  readonly scope: string;
}
/** A 401 response. Its origin differs from the endpoint's after a redirect. */
export interface Demand {
  readonly origin: string;
  readonly challenges: readonly Challenge[];
  /** False if the origin must not get the user's credentials, or name a token server that gets them. */
  readonly isTrusted: boolean;
}
interface Authorization {
  readonly header: string;
  readonly expiresAtMs: number;
  /** A new identity token, where the server gave one. */
  readonly identityToken: string;
}

const clientId = "docker";

export class Authorizations {
  readonly #transport: Transport;
  /** Keyed by endpoint, challenging origin, scope and credentials, so that users never share one. */
  readonly #known = new Map<string, Authorization>();

  readonly #clock: Pick<Clock, "now">;

  constructor(transport: Transport, clock: Pick<Clock, "now">) {
    this.#transport = transport;
    this.#clock = clock;
  }

  /** The authorization found earlier for the same question, while it holds; null: none. */
  known(access: Access, origin: string): string | null {
    const found = this.#known.get(keyOf(access, origin));
    return found !== undefined && found.expiresAtMs > this.#clock.now() ? found.header : null;
  }

  /** The token that the registry gave in place of a password, or "". */
  identityToken(access: Access, origin: string): string {
    return this.#known.get(keyOf(access, origin))?.identityToken ?? "";
  }

  /** Obtains the authorization that `known` then returns. Rejects "unauthorized" if the credentials are refused. */
  async answer(access: Access, demand: Demand, signal: AbortSignal): Promise<void> {
    const { origin, challenges, isTrusted } = demand;
    const credentials = isTrusted ? access.credentials : null;
    const endpoint = { ...access.endpoint, base: origin };
    const found = await this.#find({ ...access, endpoint, credentials }, challenges, signal);
    const key = keyOf(access, origin);
    this.#known.delete(key);
    const [oldest] = this.#known.keys();
    if (this.#known.size >= authorizationsMax && oldest !== undefined) this.#known.delete(oldest);
    this.#known.set(key, found);
  }

  async #find(
    access: Access,
    challenges: readonly Challenge[],
    signal: AbortSignal,
  ): Promise<Authorization> {
    const { credentials, endpoint } = access;
    const plain = { expiresAtMs: Number.POSITIVE_INFINITY, identityToken: "" };
    if (credentials !== null && credentials.registryToken !== "") {
      return { ...plain, header: `Bearer ${credentials.registryToken}` };
    }
    const bearer = challenges.find(({ scheme }) => scheme === "bearer");
    const question = { method: "GET", url: `${endpoint.base}/v2/` } as const;
    if (bearer !== undefined) {
      try {
        return await this.#token(access, bearer, signal);
      } catch (error) {
        const other = challenges.some(({ scheme }) => scheme === "basic");
        if (!other || !(error instanceof ShoalError)) throw error;
      }
    }
    if (!challenges.some(({ scheme }) => scheme === "basic")) {
      throw failure(
        "unauthorized",
        `${shown(question)}: the registry wants an authorization that it does not name`,
      );
    }
    if (credentials === null || credentials.username === "") {
      throw failure("unauthorized", `${shown(question)}: no basic auth credentials`);
    }
    return { ...plain, header: basicOf(credentials) };
  }

  async #token(access: Access, challenge: Challenge, signal: AbortSignal): Promise<Authorization> {
    const { credentials, endpoint, scope } = access;
    const realm = challenge.parameters.get("realm") ?? "";
    const service = challenge.parameters.get("service") ?? "";
    if (!/^https?:\/\//.test(realm) || !URL.canParse(realm)) {
      throw failure("unauthorized", `${endpoint.base}: no realm was specified for a token`);
    }
    if (credentials !== null && realm.startsWith("http:") && endpoint.base.startsWith("https:")) {
      throw failure(
        "unauthorized",
        `${endpoint.base} sends credentials to ${new URL(realm).origin} in the clear: refused`,
      );
    }
    const scopes = scopesOf(challenge.parameters.get("scope") ?? "", scope);
    const question = credentials?.identityToken
      ? refreshing(realm, service, scopes, credentials.identityToken)
      : asking(realm, service, scopes, credentials, scope === "");
    const answer = await this.#transport.send({ ...question, signal }, endpoint.tls);
    const text = await readText(answer.body, answerBytesMax, shown(question));
    if (answer.status >= 400) throw loginRefusalOf(answer.status, text, shown(question));
    return readToken(text, this.#clock.now());
  }
}

function refreshing(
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

function asking(
  realm: string,
  service: string,
  scopes: readonly string[],
  credentials: RegistryCredentials | null,
  isLogin: boolean,
) {
  const url = new URL(realm);
  if (service !== "") url.searchParams.append("service", service);
  for (const scope of scopes) url.searchParams.append("scope", scope);
  const known = credentials !== null && credentials.username !== "";
  if (known) url.searchParams.append("account", credentials.username);
  if (isLogin) {
    url.searchParams.append("offline_token", "true");
    url.searchParams.append("client_id", clientId);
  }
  const headers: Record<string, string> = known ? { authorization: basicOf(credentials) } : {};
  return { method: "GET", url: url.href, headers } as const;
}

/** The scope that we want, and the scopes that the registry asks for besides. */
function scopesOf(challenged: string, wanted: string): readonly string[] {
  return [...new Set([wanted, ...(wanted === "" ? [] : challenged.split(" "))])].filter(Boolean);
}

function readToken(text: string, now: InstantMs): Authorization {
  let json: Readonly<Record<string, unknown>>;
  try {
    json = (parseLimitedJson(text, "the token server's response") ?? {}) as Readonly<
      Record<string, unknown>
    >;
  } catch (error) {
    throw failure("unavailable", "unable to decode token response: it is no JSON", error);
  }
  const token = json["access_token"] || json["token"];
  if (typeof token !== "string") {
    throw failure("unauthorized", "authorization server did not include a token in the response");
  }
  const seconds = Math.max(Number(json["expires_in"] ?? 0) || 0, tokenSecondsMin);
  const identityToken = json["refresh_token"];
  return {
    header: `Bearer ${token}`,
    // A tenth less, for the request that is on its way when it ends.
    expiresAtMs: now + seconds * 900,
    identityToken: typeof identityToken === "string" ? identityToken : "",
  };
}

function basicOf({ username, password }: RegistryCredentials): string {
  return `Basic ${Buffer.from(`${username}:${password}`).toString("base64")}`;
}

function keyOf({ endpoint, credentials, scope }: Access, origin: string): string {
  return createHash("sha256")
    .update(JSON.stringify([endpoint.base, origin, scope, credentials]))
    .digest("base64");
}
