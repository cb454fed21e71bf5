/** Completes the refusal of a deployment, so that an admin can add all its rights at once. */

import { joinAdvice, type Message, say, withCode } from "../../../lib/advice.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import { adviseCreation, isExternalKind } from "../../stacks/model/external-objects.ts";
import {
  type Addition,
  AdditionNeeded,
  adviseAdditions,
  deny,
  describeSharing,
  isShared,
  type SharedKind,
  type UserSpec,
} from "../model/user.ts";

/** @limit Stacks and revisions: Missing grants, ports and shares that one refusal names. The next deployment names the others. */
const namedRightsMax = 20;

/** Throws at the first right that the user lacks. */
export type RightsCheck = (user: UserSpec) => unknown;

/** The copy of a user with which a refused request is checked again. No such request is accepted. */
interface AssumedUser extends UserSpec {
  /** The shares that the refusal already names. */
  readonly namedShares?: readonly string[];
}

export interface ShareRequest {
  readonly kind: SharedKind;
  /** Null if the request has only an ID or a template. */
  readonly name: string | null;
  /** It continues "user NAME may not". */
  readonly attempt: string;
  readonly reason: string;
  /** What the user can do instead, as a clause that ends with "or " or ", ". */
  readonly alternative?: string;
}

/**
 * Throws, unless the refusal that is being completed already names the share. The caller then skips
 * the object, so that the rest of the refusal does not reveal whether it exists.
 */
export function requireShare(user: AssumedUser, request: ShareRequest): void {
  const { kind, name, attempt, reason, alternative = "" } = request;
  if (name === null) {
    const advice = alternative + describeSharing(user, kind, "NAME");
    throw deny(user, `share ${kind}`, `${attempt}: ${reason}; ${advice}`);
  }
  if (user.namedShares?.includes(`${kind}:${name}`)) return;
  const addition = { kind, name };
  const advice = say`${alternative}an admin can share it with ${adviseAdditions(user, [addition])}`;
  const text = say`${attempt}: ${reason}; ${advice}${describeCreation([addition])}`;
  const refusal = deny(user, `share ${kind}`, text);
  if (isShared(user, kind, name)) throw refusal;
  const summary = alternative === "" ? attempt : `${attempt} (${alternative}ask for a share)`;
  throw new AdditionNeeded(refusal, addition, summary);
}

/** Returns the error for all rights that the checks need, or null if the user has them. */
export function* findMissingRights(
  user: UserSpec,
  checks: readonly RightsCheck[],
): Steps<ShoalError | null> {
  const needs: AdditionNeeded[] = [];
  let assumed = user;
  for (const check of checks) {
    while (needs.length < namedRightsMax) {
      const need = findNeed(() => check(assumed));
      yield;
      if (need === null) break;
      needs.push(need);
      assumed = withAddition(assumed, need.addition);
    }
  }
  const [first = null] = needs;
  if (first === null || needs.length === 1) return first;
  const additions = needs.map(({ addition }) => addition);
  const attempts = needs.map(({ attempt }) => attempt).join(", nor ");
  const text = say`${attempts}: an admin can add these rights with ${adviseAdditions(user, additions)}${describeCreation(additions)}`;
  return deny(user, first.missing, withCode("missing-grants", text));
}

/** A user cannot tell a missing object from one that is not shared. */
function describeCreation(additions: readonly Addition[]): Message {
  const commands = additions.flatMap((one) =>
    "kind" in one && isExternalKind(one.kind) ? adviseCreation(one.kind, one.name) : [],
  );
  if (commands.length === 0) return "";
  const subject = commands.length === 1 ? "the shared object" : "a shared object";
  return say`; if ${subject} does not exist yet, the admin creates it with ${joinAdvice(commands, " or ")}`;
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

function withAddition(user: AssumedUser, addition: Addition): AssumedUser {
  if ("grant" in addition) return { ...user, grants: [...user.grants, addition.grant] };
  if ("port" in addition) {
    return { ...user, ports: [...user.ports, { from: addition.port, to: addition.port }] };
  }
  const share = `${addition.kind}:${addition.name}`;
  return { ...user, namedShares: [...(user.namedShares ?? []), share] };
}
