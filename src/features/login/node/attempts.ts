/** Writes the audit entry of each login, and limits the rate of failures. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import { monotonic } from "../../../lib/clock.ts";
import { errorMessage, httpStatusForCode, ShoalError } from "../../../lib/errors.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import { type Identity, writeIdentity } from "../model/identity.ts";
import { LoginRefusal } from "../model/refusal.ts";
import type { LoginContext } from "./context.ts";

/** @limit Logins: Failed logins of one address in a minute. Further ones get status 429, and are not audited. */
export const failuresMax = 30;
const windowMs = 60_000;
const addressesMax = 10_000;

/** One request of a login. Its handler fills in what it learns. */
export interface Attempt {
  readonly source: string;
  /** The method and the path. */
  readonly request: string;
  target: {
    readonly kind: "user" | "dashboard" | "site";
    readonly name: string;
    readonly stack?: string;
  };
  identity?: Identity;
}

export class TooManyFailures extends ShoalError {
  constructor() {
    super("unavailable", "too many logins from this address have failed; try again in a minute");
  }
}

export function getStatus(error: unknown): number {
  if (error instanceof TooManyFailures) return 429;
  return error instanceof ShoalError ? httpStatusForCode(error.code) : 500;
}

export class Attempts {
  readonly #context: Pick<LoginContext, "clock" | "audit" | "log">;
  readonly #failures = new Map<string, number>();
  #windowEnd = Number.NEGATIVE_INFINITY;

  constructor(context: Pick<LoginContext, "clock" | "audit" | "log">) {
    this.#context = context;
  }

  /** Call it before work that a stranger could use to burden the provider. */
  requireAllowance({ source }: Attempt): void {
    if (this.#count(source) >= failuresMax) throw new TooManyFailures();
  }

  succeed(attempt: Attempt, user: string | null, serial?: string): void {
    this.#context.audit.write({
      ...this.#describe(attempt, user),
      ...(serial !== undefined && { Serial: serial }),
      Result: "allowed",
    });
  }

  /** Returns the error for the client. A valid token is never refused for the failures of others. */
  fail(attempt: Attempt, error: unknown): unknown {
    if (!(error instanceof ShoalError))
      this.#context.log.error({ error }, "a login failed unexpectedly");
    const count = this.#count(attempt.source);
    if (count >= failuresMax) return new TooManyFailures();
    this.#failures.set(toKey(attempt.source), count + 1);
    const refusal = error instanceof LoginRefusal ? error : null;
    const identity = refusal?.identity ?? attempt.identity;
    this.#context.audit.write({
      ...this.#describe({ ...attempt, ...(identity && { identity }) }, null),
      Result: refusal === null ? "failed" : "denied",
      Status: getStatus(error),
      Missing: refusal?.missing ?? abbreviate(errorMessage(error)),
    });
    return error;
  }

  #count(source: string): number {
    const now = monotonic(this.#context.clock).now();
    if (now >= this.#windowEnd || this.#failures.size > addressesMax) {
      this.#failures.clear();
      this.#windowEnd = now + windowMs;
    }
    return this.#failures.get(toKey(source)) ?? 0;
  }

  #describe({ source, request, target, identity }: Attempt, user: string | null) {
    return {
      Time: new Date(this.#context.clock.now()).toISOString(),
      User: user ?? "anonymous",
      ...(identity && { Identity: writeIdentity(identity) }),
      Source: source,
      Via: "login",
      Request: request,
      Verb: "login",
      Kind: target.kind,
      Object: abbreviate(target.name),
      Stack: target.stack ?? "",
    };
  }
}

/** An IPv6 client has a whole /64. */
function toKey(address: string): string {
  const ipv6 = parseIpv6(address);
  return ipv6 === null ? address : `${ipv6 >> 64n}/64`;
}
