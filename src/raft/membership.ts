/** Computes simple and joint membership changes, and encodes them for the log. */
import { assert } from "../lib/assert.ts";
import { isPeerId, MEMBERS_MAX, MEMBERSHIP_CHANGES_MAX } from "./limits.ts";
import type { Membership, MembershipChange, PeerId } from "./types.ts";

/** The membership of a manager that no leader has contacted yet. */
export const EMPTY_MEMBERSHIP: Membership = {
  voters: [],
  outgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};
/** The change that leaves a joint membership. */
export const LEAVE_JOINT: MembershipChange = { changes: [], transition: "auto" };

export type MembershipResult =
  | { readonly ok: true; readonly membership: Membership }
  | { readonly ok: false; readonly why: string };

export function isJoint(membership: Membership): boolean {
  return membership.outgoing.length > 0;
}

/** Whether `change` asks to leave a joint membership. */
export function leavesJoint(change: MembershipChange): boolean {
  return change.changes.length === 0 && change.transition === "auto";
}

/** Returns whether `id` is a voter in the incoming or the outgoing configuration. */
export function isVoter(membership: Membership, id: PeerId): boolean {
  return membership.voters.includes(id) || membership.outgoing.includes(id);
}

export function isMember(membership: Membership, id: PeerId): boolean {
  return isVoter(membership, id) || membership.learners.includes(id);
}

/** Returns all peers that the leader replicates to, sorted by ID. */
export function members(membership: Membership): PeerId[] {
  const all = new Set([...membership.voters, ...membership.outgoing, ...membership.learners]);
  return [...all].sort();
}

/**
 * Returns the membership after `change`, or the reason why it is invalid. A single "auto" change is
 * applied directly, an empty one leaves the joint configuration, and any other enters one. Changes
 * are idempotent. See chapter 4 of the Raft thesis. The rules for learners follow etcd.
 */
export function changeMembership(
  membership: Membership,
  change: MembershipChange,
): MembershipResult {
  if (leavesJoint(change)) return leaveJoint(membership);
  if (change.transition !== "auto" || change.changes.length > 1) {
    return enterJoint(membership, change.changes, change.transition !== "joint-explicit");
  }
  return applySimpleChange(membership, change.changes);
}

/** Changes at most one voter, without entering a joint configuration. */
export function applySimpleChange(
  membership: Membership,
  changes: MembershipChange["changes"],
): MembershipResult {
  if (isJoint(membership)) return refused("can't apply simple config change in joint config");
  const next = applyChanges(membership, changes);
  if (next.ok && symmetricDifferenceSize(membership.voters, next.membership.voters) > 1) {
    return refused("more than one voter changed without entering joint config");
  }
  return next;
}

/** Enters the joint membership of the voters before and after `changes`. */
export function enterJoint(
  membership: Membership,
  changes: MembershipChange["changes"],
  autoLeave: boolean,
): MembershipResult {
  if (isJoint(membership)) return refused("config is already joint");
  if (membership.voters.length === 0) return refused("can't make a zero-voter config joint");
  return applyChanges({ ...membership, outgoing: membership.voters, autoLeave }, changes);
}

/**
 * Leaves the joint configuration. Only the incoming voters remain, and demoted voters become
 * learners.
 */
export function leaveJoint(membership: Membership): MembershipResult {
  if (!isJoint(membership)) return refused("can't leave a non-joint config");
  return validated({
    voters: membership.voters,
    outgoing: [],
    learners: sorted([...membership.learners, ...membership.learnersNext]),
    learnersNext: [],
    autoLeave: false,
  });
}

function applyChanges(
  membership: Membership,
  changes: MembershipChange["changes"],
): MembershipResult {
  const voters = new Set(membership.voters);
  const learners = new Set(membership.learners);
  const learnersNext = new Set(membership.learnersNext);
  for (const { kind, id } of changes) {
    const wasVoter = voters.delete(id);
    const wasLearner = learners.delete(id);
    const wasNextLearner = learnersNext.delete(id);
    if (kind === "add-voter") voters.add(id);
    else if (kind === "add-learner") {
      // An outgoing voter keeps its vote. It becomes a learner only when the joint configuration
      // ends.
      if (membership.outgoing.includes(id)) learnersNext.add(id);
      else learners.add(id);
    } else {
      assert(kind === "remove", "a membership change adds or removes");
      assert(
        !(wasVoter && wasLearner) && !(wasLearner && wasNextLearner),
        "a member has only one role",
      );
    }
  }
  if (voters.size === 0) return refused("removed all voters");
  return validated({
    ...membership,
    voters: sorted(voters),
    learners: sorted(learners),
    learnersNext: sorted(learnersNext),
  });
}

function validated(membership: Membership): MembershipResult {
  assertMembership(membership);
  if (members(membership).length > MEMBERS_MAX) return refused(`more than ${MEMBERS_MAX} members`);
  return { ok: true, membership };
}

/** Asserts the invariants of a membership. */
export function assertMembership(membership: Membership): void {
  const { voters, outgoing, learners, learnersNext, autoLeave } = membership;
  for (const id of learners) {
    assert(
      !voters.includes(id) && !outgoing.includes(id),
      `learner ${id} is neither an incoming nor an outgoing voter`,
    );
  }
  for (const id of learnersNext) {
    assert(outgoing.includes(id), `next learner ${id} is an outgoing voter`);
    assert(!voters.includes(id), `next learner ${id} is not an incoming voter`);
  }
  if (outgoing.length === 0) {
    assert(learnersNext.length === 0, "only a joint membership has next learners");
    assert(!autoLeave, "only a joint membership is left automatically");
  }
}

/** Encodes a change as the payload of a "membership" entry. */
export function encodeMembershipChange(change: MembershipChange): Uint8Array {
  const text = JSON.stringify([1, change.transition, change.changes.map((c) => [c.kind, c.id])]);
  return new TextEncoder().encode(text);
}

/**
 * Decodes a change, or returns null if the data is malformed. The data comes from a peer, so every
 * field is validated.
 */
export function decodeMembershipChange(data: Uint8Array): MembershipChange | null {
  let parsed: unknown;
  try {
    parsed = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(data));
  } catch {
    return null;
  }
  if (!Array.isArray(parsed) || parsed.length !== 3 || parsed[0] !== 1) return null;
  const [, transition, list] = parsed as unknown[];
  if (transition !== "auto" && transition !== "joint-implicit" && transition !== "joint-explicit") {
    return null;
  }
  if (!Array.isArray(list) || list.length > MEMBERSHIP_CHANGES_MAX) return null;
  const changes: { kind: "add-voter" | "add-learner" | "remove"; id: PeerId }[] = [];
  for (const item of list as unknown[]) {
    if (!Array.isArray(item) || item.length !== 2) return null;
    const [kind, id] = item as unknown[];
    if (kind !== "add-voter" && kind !== "add-learner" && kind !== "remove") return null;
    if (!isPeerId(id)) return null;
    changes.push({ kind, id });
  }
  return { changes, transition };
}

function sorted(ids: Iterable<PeerId>): PeerId[] {
  return [...ids].sort();
}

function refused(why: string): MembershipResult {
  return { ok: false, why };
}

/** Returns the size of the symmetric difference. */
function symmetricDifferenceSize(a: readonly PeerId[], b: readonly PeerId[]): number {
  return a.filter((id) => !b.includes(id)).length + b.filter((id) => !a.includes(id)).length;
}
