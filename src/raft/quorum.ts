/** Computes the commit index and the vote result for simple and joint majorities. */
import { assert } from "../lib/assert.ts";
import type { Membership, PeerId } from "./types.ts";

export type VoteResult = "won" | "pending" | "lost";

/**
 * Returns the highest index that a majority of `voters` has. A voter with an unknown index counts
 * as 0. Returns Infinity if there are no voters, so that an empty outgoing configuration never
 * limits the result.
 */
export function majorityCommitted(
  voters: readonly PeerId[],
  matched: (id: PeerId) => number | null,
): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  const indexes = voters.map((id) => matched(id) ?? 0).sort((a, b) => b - a);
  const committed = indexes[Math.floor(voters.length / 2)];
  assert(committed !== undefined, "a majority lies within its voters");
  assert(committed >= 0, "an index is never negative");
  return committed;
}

/**
 * Returns whether a majority of `voters` has granted the vote, still can, or no longer can. A null
 * vote is still outstanding. With no voters, the result is "won".
 */
export function majorityVote(
  voters: readonly PeerId[],
  getVote: (id: PeerId) => boolean | null,
): VoteResult {
  if (voters.length === 0) return "won";
  let granted = 0;
  let missing = 0;
  for (const id of voters) {
    const vote = getVote(id);
    if (vote === true) granted += 1;
    else if (vote === null) missing += 1;
  }
  assert(granted + missing <= voters.length, "each voter is counted once");
  const needed = Math.floor(voters.length / 2) + 1;
  if (granted >= needed) return "won";
  return granted + missing >= needed ? "pending" : "lost";
}

/**
 * Returns the highest index that both the incoming and the outgoing majority have (Raft thesis
 * 4.3).
 */
export function jointCommitted(
  membership: Pick<Membership, "voters" | "outgoing">,
  matched: (id: PeerId) => number | null,
): number {
  return Math.min(
    majorityCommitted(membership.voters, matched),
    majorityCommitted(membership.outgoing, matched),
  );
}

/** A joint vote is won if both majorities grant it, and lost as soon as either rejects it. */
export function jointVote(
  membership: Pick<Membership, "voters" | "outgoing">,
  getVote: (id: PeerId) => boolean | null,
): VoteResult {
  const incoming = majorityVote(membership.voters, getVote);
  const outgoing = majorityVote(membership.outgoing, getVote);
  if (incoming === outgoing) return incoming;
  if (incoming === "lost" || outgoing === "lost") return "lost";
  return "pending";
}
