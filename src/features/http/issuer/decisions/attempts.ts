/** Decides when a failed order is attempted again. */
import { after, type InstantMs } from "../../../../lib/clock.ts";
import type { AcmeFailure, AcmeLimits, FailureKind, Issuance } from "../../model/host.ts";
import {
  type Backoff,
  clockToleranceMs,
  failedValidationsPerHourMax,
  hourMs,
  outageBackoff,
  refusalBackoff,
  retryAfterMsMax,
  validationBackoff,
} from "../limits.ts";

export interface FailedAttempt {
  readonly kind: FailureKind;
  readonly message: string;
  readonly retryAfterMs: number | null;
  readonly checkProblem: string | null;
  readonly directory: string;
  readonly inputs: number;
}

export const noIssuance: Issuance = { reason: null, failureCount: 0, nextAttemptAt: null };

const backoffs: Readonly<Record<FailureKind, Backoff>> = {
  outage: outageBackoff,
  lost: outageBackoff,
  limit: refusalBackoff,
  job: refusalBackoff,
  refusal: refusalBackoff,
  validation: validationBackoff,
};

export function recordFailure(before: Issuance, attempt: FailedAttempt, now: InstantMs): Issuance {
  const { kind, message, retryAfterMs, directory, inputs } = attempt;
  const isValidation = kind === "validation";
  const recent = listRecentValidations(before.limits, directory, now);
  const { firstMs, factor, longestMs } = backoffs[kind];
  const repeats = before.failure?.kind === kind ? before.failure.repeats + 1 : 0;
  const failure: AcmeFailure = {
    kind,
    repeats,
    at: now,
    message,
    retryAt: after(now, Math.min(longestMs, firstMs * factor ** repeats)),
    inputs,
    checkProblem: isValidation ? attempt.checkProblem : null,
  };
  const limits: AcmeLimits = {
    directory,
    failedValidations: isValidation ? [...recent, now] : recent,
    blockedUntil:
      retryAfterMs === null ? null : after(now, Math.min(retryAfterMs, retryAfterMsMax)),
  };
  return {
    reason: describeFailure(failure),
    failureCount: before.failureCount + 1,
    nextAttemptAt: getAttemptTime({ failure, limits }, directory, inputs, now),
    order: ["outage", "limit", "job"].includes(kind) ? before.order : undefined,
    // A job that has failed may have created the record all the same.
    record:
      kind === "job" && before.record !== undefined
        ? { ...before.record, phase: "cleanup", iteration: -1 }
        : before.record,
    failure,
    limits,
  };
}

export function describeFailure({ message, checkProblem }: AcmeFailure): string {
  return checkProblem === null ? message : `${checkProblem}; ${message}`;
}

/** Returns the earliest time of the next attempt. It is `now` if nothing delays it. */
export function getAttemptTime(
  { failure, limits }: Pick<Issuance, "failure" | "limits">,
  directory: string,
  inputs: number,
  now: InstantMs,
): InstantMs {
  const oldest = listRecentValidations(limits, directory, now).at(-failedValidationsPerHourMax);
  return Math.max(
    now,
    failure?.inputs === inputs ? failure.retryAt : 0,
    limits?.directory === directory ? (limits.blockedUntil ?? 0) : 0,
    oldest === undefined ? 0 : oldest + hourMs,
  ) as InstantMs;
}

function listRecentValidations(
  limits: AcmeLimits | undefined,
  directory: string,
  now: InstantMs,
): readonly InstantMs[] {
  if (limits?.directory !== directory) return [];
  return limits.failedValidations.filter((at) => at > now - hourMs && at <= now + clockToleranceMs);
}

/** Returns what remains once no certificate is due: a record to remove, and recent failures. */
export function settle(issuance: Issuance | null, now: InstantMs): Issuance | null {
  const { record, limits } = issuance ?? noIssuance;
  const hasFailures = listRecentValidations(limits, limits?.directory ?? "", now).length > 0;
  if (record === undefined && !hasFailures) return null;
  return { ...noIssuance, record, limits: limits && { ...limits, blockedUntil: null } };
}

/** If the clock has been set back since the failure, its waits begin again now. */
export function followClock(issuance: Issuance, now: InstantMs): Issuance {
  const { failure, limits } = issuance;
  if (failure === undefined || failure.at <= now + clockToleranceMs) return issuance;
  const shift = (at: InstantMs) => after(at, now - failure.at);
  return {
    ...issuance,
    failure: { ...failure, at: now, retryAt: shift(failure.retryAt) },
    limits: limits && {
      ...limits,
      failedValidations: limits.failedValidations.map(shift),
      blockedUntil: limits.blockedUntil && shift(limits.blockedUntil),
    },
  };
}
