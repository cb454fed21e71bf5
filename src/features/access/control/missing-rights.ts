/** Completes the refusal of a deployment, so that an admin can add all its grants and ports at once. */

import { ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import {
  type Addition,
  AdditionNeeded,
  deny,
  formatAdditions,
  type UserSpec,
} from "../model/user.ts";

/** @limit Stacks and revisions: Missing grants and ports that one refusal names. The next deployment names the others. */
const namedRightsMax = 20;

/**
 * Returns the error to throw instead of `error`. Each of the `checks` throws at the first right that
 * a user lacks, so it is repeated for a copy of the user that has the rights found so far.
 */
export function* nameMissingRights(
  error: unknown,
  user: UserSpec | null,
  checks: readonly ((user: UserSpec) => unknown)[],
): Steps<unknown> {
  if (user === null || !(error instanceof AdditionNeeded)) return error;
  const needs = [error];
  let assumed = withAddition(user, error.addition);
  for (const check of checks) {
    while (needs.length < namedRightsMax) {
      const need = findNeed(() => check(assumed));
      yield;
      if (need === null) break;
      needs.push(need);
      assumed = withAddition(assumed, need.addition);
    }
  }
  if (needs.length === 1) return error;
  const additions = needs.map(({ addition }) => addition);
  const attempts = needs.map(({ attempt }) => attempt).join(", nor ");
  return deny(
    user,
    error.missing,
    `${attempts}: an admin can add these rights with \`${formatAdditions(user, additions)}\``,
  );
}

/** Ignores other refusals, because they may concern what the user cannot see yet. */
function findNeed(check: () => unknown): AdditionNeeded | null {
  try {
    check();
    return null;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return error instanceof AdditionNeeded ? error : null;
  }
}

function withAddition(user: UserSpec, addition: Addition): UserSpec {
  return "grant" in addition
    ? { ...user, grants: [...user.grants, addition.grant] }
    : { ...user, ports: [...user.ports, { from: addition.port, to: addition.port }] };
}
