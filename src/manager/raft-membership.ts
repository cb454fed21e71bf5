/**
 * Plans the changes that make the Raft membership match the node rows, one at a time. It has no
 * side effects, so the simulator and tests can call it.
 */
import { featureLevels, hasLevel } from "../model/feature-level.ts";
import type { MembershipChange, PeerId, RaftStatus } from "../raft/types.ts";
import type { View } from "../store/types.ts";
import { learnerLagMax } from "./limits.ts";

export type MembershipStep =
  | { readonly kind: "none" }
  | { readonly kind: "change"; readonly change: MembershipChange }
  /** The leader itself must be removed, so it transfers leadership first. */
  | { readonly kind: "transfer"; readonly to: PeerId };

/**
 * Returns the leader's next step toward the membership in the rows. Returns "none" if a change is
 * in progress or none is needed.
 */
export function nextMembershipStep(view: View, status: RaftStatus): MembershipStep {
  if (status.role !== "leader" || status.transferee !== null) return { kind: "none" };
  const { voters, learners, outgoing } = status.membership;
  if (outgoing.length > 0) return { kind: "none" };
  const desiredMembers = listDesiredMembers(view);
  const singleChange = (
    kind: MembershipChange["changes"][number]["kind"],
    id: PeerId,
  ): MembershipStep => ({
    kind: "change",
    change: { changes: [{ kind, id }], transition: "auto" },
  });
  for (const id of learners) if (!desiredMembers.has(id)) return singleChange("remove", id);
  for (const progress of status.progress) {
    // Promote only a learner that has responded. With a short log, even an unreachable learner has
    // little lag, and promoting it could break the quorum.
    const isResponding = progress.state === "replicate" && progress.match > 0;
    const caughtUp = isResponding && status.lastIndex - progress.match <= learnerLagMax;
    if (progress.learner && progress.active && caughtUp && desiredMembers.has(progress.id)) {
      return singleChange("add-voter", progress.id);
    }
  }
  for (const id of desiredMembers) {
    if (!voters.includes(id) && !learners.includes(id)) return singleChange("add-learner", id);
  }
  const excess = voters.filter((id) => !desiredMembers.has(id));
  const excessPeer = excess.find((id) => id !== status.id);
  if (excessPeer !== undefined && quorumWithout(status, excessPeer))
    return singleChange("remove", excessPeer);
  if (excess.includes(status.id) && voters.length > 1) {
    const successors = status.progress.filter(
      (progress) =>
        progress.active &&
        !progress.learner &&
        progress.id !== status.id &&
        desiredMembers.has(progress.id),
    );
    const best = successors.sort((a, b) => b.match - a.match || (a.id < b.id ? -1 : 1))[0];
    if (best !== undefined) return { kind: "transfer", to: best.id };
  }
  return { kind: "none" };
}

/** Returns true if the voters are exactly the managers in the rows, and there are no other members. */
export function isMembershipSettled(view: View, { membership }: RaftStatus): boolean {
  const { voters, learners, outgoing } = membership;
  const desired = listDesiredMembers(view);
  const hasOthers = learners.length > 0 || outgoing.length > 0;
  return !hasOthers && voters.length === desired.size && voters.every((id) => desired.has(id));
}

function listDesiredMembers(view: View): ReadonlySet<PeerId> {
  const members = new Set<PeerId>();
  for (const node of view.table("nodes").by("manager", "yes")) {
    if (node.manager !== null && node.spec.role === "manager") members.add(node.manager.raftId);
  }
  return members;
}

/**
 * Returns the voter that should take over from a leader whose host is shutting down, or null if
 * there is none.
 */
export function chooseSuccessor(view: View, status: RaftStatus): PeerId | null {
  const nodes = [...view.table("nodes").by("manager", "yes")];
  const candidates = status.progress.flatMap(({ id, active, learner, match }) => {
    const node = nodes.find(({ manager }) => manager?.raftId === id);
    const isEligible = node?.state === "ready" && node.spec.role === "manager";
    if (!isEligible || !active || learner || id === status.id) return [];
    // A leader of an earlier release would not move the node's tasks.
    return { id, match, level: Number(hasLevel(node, featureLevels.stagedFailover)) };
  });
  candidates.sort((a, b) => b.level - a.level || b.match - a.match || (a.id < b.id ? -1 : 1));
  return candidates[0]?.id ?? null;
}

/**
 * Returns whether the reachable voters still form a quorum without the peer `leavingId` (swarmkit's
 * CanRemoveMember).
 */
export function quorumWithout(status: RaftStatus, leavingId: PeerId): boolean {
  const remainingVoters = status.membership.voters.filter((id) => id !== leavingId);
  const reachable = remainingVoters.filter(
    (id) =>
      id === status.id || status.progress.some((progress) => progress.id === id && progress.active),
  );
  return (
    remainingVoters.length > 0 && reachable.length >= Math.floor(remainingVoters.length / 2) + 1
  );
}
