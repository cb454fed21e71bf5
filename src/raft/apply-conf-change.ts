/**
 * Applies committed membership changes (etcd's ApplyConfChange). Every member does this when it
 * applies the entry.
 */
import { assert, present } from "../lib/assert.ts";
import { acceptProposals } from "./leader.ts";
import {
  changeMembership,
  decodeMembershipChange,
  encodeMembershipChange,
  isVoter,
  LEAVE_JOINT,
} from "./membership.ts";
import { commitByQuorum, scheduleAppends, sendAppend } from "./replication.ts";
import { becomeFollower, eventState, type RaftState, rebuildPeers } from "./state.ts";
import { traceMembership } from "./trace-emit.ts";
import type { Entry } from "./types.ts";

/**
 * Applies the change in `entry`. It was validated against the current membership when it was
 * proposed.
 */
export function applyConfChange(r: RaftState, entry: Entry): void {
  assert(entry.kind === "membership", "only membership entries change the membership");
  const change = present(decodeMembershipChange(entry.data), "the change of a membership entry");
  const result = changeMembership(r.membership, change);
  assert(
    result.ok,
    `membership change ${entry.index} is valid (validation failed with: ${result.ok ? "" : result.why})`,
  );
  if (r.config.trace !== undefined) traceMembership(r, result.membership);
  r.membership = result.membership;
  rebuildPeers(r);
  r.config.onEvent?.({ kind: "membership-in-effect", membership: r.membership }, eventState(r));
  if (r.role !== "leader") return;
  if (!isVoter(r.membership, r.id)) {
    // This leader was removed or demoted, so the remaining voters must elect a new one.
    if (r.config.stepDownOnRemoval) becomeFollower(r, r.term, null);
    return;
  }
  // A smaller quorum may be enough to commit more entries. Otherwise, contact new members
  // immediately.
  if (commitByQuorum(r)) scheduleAppends(r);
  else {
    for (const peer of r.peers.values()) if (peer.id !== r.id) sendAppend(r, peer, false);
  }
  if (r.transferee !== null && !isVoter(r.membership, r.transferee)) r.transferee = null;
}

/**
 * Makes the leader propose to leave an auto-leave joint configuration once that configuration is in
 * effect.
 */
export function leaveJointWhenDue(r: RaftState): void {
  if (r.role !== "leader" || !r.membership.autoLeave) return;
  if (r.log.applied < r.membershipPendingIndex) return;
  assert(r.membership.outgoing.length > 0, "autoLeave implies a joint configuration");
  // The proposal is rejected during a leadership transfer. It is retried by the next leader or
  // after the next applied entry.
  const refusal = acceptProposals(r, [
    { kind: "membership", data: encodeMembershipChange(LEAVE_JOINT) },
  ]);
  if (refusal === null) {
    r.config.onEvent?.({ kind: "joint-left-by-itself", membership: r.membership }, eventState(r));
  }
}
