/** Tries the available credentials for a repository one after another, until the registry accepts one. */

import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { readCredentials } from "../../model/registry-auth.ts";
import { describeLoginScope, type RegistryLoginSpec } from "../../model/registry-login.ts";
import { runCredentialHelper } from "./credential-helper.ts";
import { UnknownImage } from "./errors.ts";
import type { Repository } from "./repository.ts";

/** The registry requires a login, and the stored logins could not be read. A retry can succeed. */
export class LoginsUnavailable extends ShoalError {
  constructor(cause: unknown) {
    super("unavailable", `waiting for the swarm's registry logins: ${errorMessage(cause)}`);
  }
}

export interface LoginOptions {
  /** The credentials of the service or the client. */
  readonly credentials: RegistryCredentials | null;
  /** Returns the stored logins. It is not called if the registry accepts `credentials`. */
  readonly findLogins: () => Promise<readonly RegistryLoginSpec[]>;
  readonly openRepository: (credentials: RegistryCredentials | null) => Repository;
  readonly signal: AbortSignal;
}

/**
 * Runs `work` with the given credentials, and then with each stored login. The last attempt is
 * anonymous, so that an outdated stored login does not block public images.
 */
export async function tryLogins<T>(
  { credentials, findLogins, openRepository, signal }: LoginOptions,
  work: (repository: Repository) => Promise<T>,
): Promise<T> {
  const refusals: ShoalError[] = [];
  /** Returns null if the registry refuses the credentials. */
  const attempt = async (candidate: RegistryCredentials | null) => {
    const repository = openRepository(candidate);
    try {
      return { result: await work(repository) };
    } catch (error) {
      signal.throwIfAborted();
      if (!repository.wasRefused || !(error instanceof ShoalError)) throw error;
      refusals.push(error);
      return null;
    }
  };
  const first = credentials && (await attempt(credentials));
  if (first) return first.result;
  let lookupError: LoginsUnavailable | null = null;
  const logins = await findLogins().catch((error: unknown) => {
    lookupError = new LoginsUnavailable(error);
    return [];
  });
  const notes: string[] = [];
  for (const login of logins) {
    const name = `the login of ${describeLoginScope(login)}`;
    const stored = await resolveLogin(login, signal).catch((error: unknown) => {
      signal.throwIfAborted();
      notes.push(`${name} could not be used: ${errorMessage(error)}`);
      return null;
    });
    if (stored === null) continue;
    const outcome = await attempt(stored);
    if (outcome) return outcome.result;
    notes.push(`the registry refused ${name}`);
  }
  const last = credentials === null || logins.length > 0 ? await attempt(null) : null;
  if (last) return last.result;
  const [refusal = failure("unauthorized", "the registry requires a login")] = refusals;
  if (refusal instanceof UnknownImage) throw refusal;
  if (lookupError !== null) throw lookupError;
  if (notes.length === 0) throw refusal;
  throw failure(refusal.code, [refusal.message, ...notes].join("; "), refusal);
}

/** Returns the login's credentials, for which it may run a credential helper. */
export async function resolveLogin(
  { host, source }: RegistryLoginSpec,
  signal: AbortSignal,
): Promise<RegistryCredentials | null> {
  if (source.kind === "program") return await runCredentialHelper(source.program, host, signal);
  return readCredentials({ ...source, serverAddress: host });
}
