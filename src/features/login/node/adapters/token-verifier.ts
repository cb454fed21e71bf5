/** Verifies the ID tokens of one issuer, and follows the rotation of its keys. */
import * as jose from "jose";
import { abbreviate } from "../../../../lib/abbreviate.ts";
import { after, type Clock, type InstantMs } from "../../../../lib/clock.ts";
import { clockToleranceMs, tokenBytesMax } from "../../model/login.ts";
import { LoginRefusal } from "../../model/refusal.ts";
import type { Claims } from "../../model/rule.ts";

export type Fetch = (
  url: string,
  options: { method: string; headers: Headers | Record<string, string>; body?: unknown },
) => Promise<Response>;

/** With `none` anyone could sign, and with HMAC anyone who knows the client secret or the public key. */
const algorithms = ["RS", "PS", "ES"]
  .flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`))
  .concat("EdDSA", "Ed25519");
/** Forged tokens cause at most one request for the keys in this time. */
const reloadIntervalMs = 1_000;

export class TokenVerifier {
  readonly #issuer: string;
  readonly #keys: ReturnType<typeof jose.createRemoteJWKSet>;
  readonly #clock: Clock;
  #nextReload: Promise<void> | null = null;
  #reloadedAt = Number.NEGATIVE_INFINITY as InstantMs;

  constructor(issuer: string, keysUrl: URL, fetch: Fetch, clock: Clock) {
    this.#issuer = issuer;
    this.#clock = clock;
    // After an unknown key, jose would refuse the valid tokens of a new key for 30 seconds.
    this.#keys = jose.createRemoteJWKSet(keysUrl, {
      cooldownDuration: Number.POSITIVE_INFINITY,
      [jose.customFetch]: fetch,
    });
  }

  /** Fetches the keys anew. Concurrent calls share one request. */
  loadKeys(): Promise<void> {
    this.#nextReload ??= (async () => {
      const due = Math.max(this.#clock.now(), after(this.#reloadedAt, reloadIntervalMs));
      await new Promise<void>((resolve) => this.#clock.wakeAt(due as InstantMs, resolve));
      this.#nextReload = null;
      this.#reloadedAt = this.#clock.now();
      await this.#keys.reload();
    })();
    return this.#nextReload;
  }

  /** Rejects with LoginRefusal for a bad token, and with another error if the keys cannot be fetched. */
  async verify(token: string, audience: string, now: InstantMs): Promise<Claims> {
    if (token.length > tokenBytesMax) throw refuseSize();
    const options = {
      issuer: this.#issuer,
      audience,
      algorithms,
      requiredClaims: ["exp", "sub"],
      clockTolerance: clockToleranceMs / 1000,
      currentDate: new Date(now),
    };
    try {
      return await this.#verifyWithAnyKey(token, options).catch(async (error: unknown) => {
        if (!isUnknownKey(error)) throw error;
        await this.loadKeys();
        return await this.#verifyWithAnyKey(token, options);
      });
    } catch (error) {
      throw toRefusal(error, audience) ?? error;
    }
  }

  /** Several keys can fit a token that names none. */
  async #verifyWithAnyKey(token: string, options: jose.JWTVerifyOptions): Promise<Claims> {
    try {
      return (await jose.jwtVerify(token, this.#keys, options)).payload;
    } catch (error) {
      if (!(error instanceof jose.errors.JWKSMultipleMatchingKeys)) throw error;
      for await (const key of error) {
        const result = await jose.jwtVerify(token, key, options).catch((failed: unknown) => {
          if (!isUnknownKey(failed)) throw failed;
        });
        if (result) return result.payload;
      }
      throw new jose.errors.JWSSignatureVerificationFailed();
    }
  }
}

function refuseSize(): LoginRefusal {
  const reason = `the token exceeds ${tokenBytesMax} bytes; make the provider send fewer claims`;
  return new LoginRefusal(`token of at most ${tokenBytesMax} bytes`, reason);
}

function isUnknownKey(error: unknown): boolean {
  return (
    error instanceof jose.errors.JWKSNoMatchingKey ||
    error instanceof jose.errors.JWSSignatureVerificationFailed
  );
}

function toRefusal(error: unknown, audience: string): LoginRefusal | null {
  const { errors } = jose;
  if (isUnknownKey(error)) {
    return new LoginRefusal("valid signature", "no key of the token's issuer has signed it");
  }
  if (error instanceof errors.JOSEAlgNotAllowed || error instanceof errors.JOSENotSupported) {
    const reason = "the token is not signed with a public-key algorithm, such as RS256 or ES256";
    return new LoginRefusal("header alg with a public-key algorithm", reason);
  }
  if (error instanceof errors.JWTExpired) {
    const reason = "the token has expired; request a new one, or check the managers' clocks";
    return new LoginRefusal("claim exp in the future", reason);
  }
  if (error instanceof errors.JWTClaimValidationFailed) {
    const found = abbreviate(JSON.stringify(error.payload[error.claim]) ?? "no such claim", 100);
    const expected = error.claim === "aud" ? ` with ${audience}` : "";
    return new LoginRefusal(
      `claim ${error.claim}${expected} (the token has ${found})`,
      `the token needs a valid claim ${error.claim}${expected}, and has ${found}`,
    );
  }
  const isMalformed = error instanceof errors.JWSInvalid || error instanceof errors.JWTInvalid;
  return isMalformed
    ? new LoginRefusal("well-formed token", "the token is not a signed JWT")
    : null;
}
