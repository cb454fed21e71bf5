/** Creates and removes user-defined join tokens, and counts their uses. */
import { command, say } from "../../lib/advice.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Cluster } from "../../model/cluster.ts";
import { type JoinToken, type JoinTokenSpec, tokenInvalidReason } from "../../model/join-token.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { createToken } from "../ca/join-token.ts";
import { requireCluster } from "../common/lookup.ts";

/**
 * @limit Services and the swarm: Join tokens that were created.
 *
 * At this limit, expired and used-up tokens are dropped to make room.
 */
const tokensMax = 100;

export function createJoinToken(
  view: View,
  spec: JoinTokenSpec,
  random: Random,
  now: InstantMs,
): { readonly token: JoinToken; readonly group: ActionGroup } {
  if (spec.expiresAt !== null && spec.expiresAt <= now) {
    throw failure("invalid", "creating a join token: it would have expired already");
  }
  if (spec.usesMax !== null && !(Number.isInteger(spec.usesMax) && spec.usesMax > 0)) {
    throw failure(
      "invalid",
      `creating a join token: ${spec.usesMax} is not a valid number of uses`,
    );
  }
  const cluster = requireCluster(view);
  const existing = cluster.madeTokens ?? [];
  const kept =
    existing.length < tokensMax
      ? existing
      : existing.filter((candidate) => tokenInvalidReason(candidate, now) === null);
  if (kept.length >= tokensMax) {
    throw failure(
      "invalid",
      say`creating a join token: there are ${kept.length} already; remove some with ${command("swarm join-token rm", null, { rest: [{ placeholder: "TOKEN" }] })}`,
    );
  }
  const token: JoinToken = {
    ...spec,
    id: random.id(),
    token: createToken(cluster.rootCa.digest, random),
    createdAt: now,
    uses: 0,
  };
  return { token, group: [updateRow("clusters", cluster, { madeTokens: [...kept, token] })] };
}

/** Removes a token, which is identified by its ID, an ID prefix or the token itself. */
export function removeJoinToken(view: View, reference: string): { readonly group: ActionGroup } {
  const cluster = requireCluster(view);
  const tokens = cluster.madeTokens ?? [];
  const matches = tokens.filter(
    ({ id, token }) => reference !== "" && (id.startsWith(reference) || token === reference),
  );
  const [first, ...others] = matches;
  if (first === undefined) throw failure("not-found", `join token ${reference} not found`);
  if (others.length > 0) throw failure("invalid", `join token ${reference} is ambiguous`);
  const madeTokens = tokens.filter((token) => token !== first);
  return { group: [updateRow("clusters", cluster, { madeTokens })] };
}

/**
 * Returns the action that counts one use. It fails if another node used the token concurrently, so
 * the limit is never exceeded.
 */
export function useJoinToken(cluster: Cluster, usedToken: JoinToken): ActionGroup {
  const madeTokens = (cluster.madeTokens ?? []).map((token) =>
    token.id === usedToken.id ? { ...token, uses: token.uses + 1 } : token,
  );
  return [updateRow("clusters", cluster, { madeTokens })];
}
