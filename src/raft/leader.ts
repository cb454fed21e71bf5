/** A leader's handling of messages and requests: append replies, proposals, reads and transfers. */
import { assert } from "../lib/assert.ts";
import { ENTRY_BYTES_MAX, READS_WAITING_MAX } from "./limits.ts";
import { changeMembership, decodeMembershipChange, isJoint, leavesJoint } from "./membership.ts";
import { type Progress, toPeerProgress } from "./progress.ts";
import type { ReadRequest } from "./read-index.ts";
import {
  appendAsLeader,
  broadcastHeartbeat,
  commitByQuorum,
  isQuorum,
  scheduleAppends,
  sendAppend,
  sendDeferred,
  sendDeferredTo,
} from "./replication.ts";
import { eventState, type RaftState, send } from "./state.ts";
import type { Entry, Message, PeerId, ProposeResult } from "./types.ts";

const NO_BYTES = new Uint8Array(0);

type Proposal = Pick<Entry, "kind" | "data">;
export type ProposeRefusal = Extract<ProposeResult, { ok: false }>["reason"];

/** Handles a peer's acceptance or rejection of an append. */
export function onAppendReply(
  r: RaftState,
  peer: Progress,
  reply: Extract<Message, { kind: "append-reply" }>,
): void {
  assert(r.role === "leader", "only a leader receives append replies");
  peer.active = true;
  if (reply.rejected) {
    r.config.onEvent?.({ kind: "refusal-heard", reply }, eventState(r));
    // Skip all entries whose terms cannot match, in both logs (end of Raft 5.3).
    const hint =
      reply.hintTerm > 0
        ? r.log.conflictByTerm(reply.hintIndex, reply.hintTerm).index
        : reply.hintIndex;
    if (!peer.maybeDecrementTo(reply.index, hint)) return;
    r.config.onEvent?.({ kind: "progress-lowered", progress: toPeerProgress(peer) }, eventState(r));
    if (peer.state === "replicate") peer.becomeProbe();
    sendAppend(r, peer, true);
    return;
  }
  assert(reply.index <= r.log.lastIndex, "no peer matches beyond the leader's log");
  if (reply.index > r.log.committed) peer.lastAckBeforeCommit = reply.index;
  const advanced = peer.maybeUpdate(reply.index);
  if (!advanced && !(peer.match === reply.index && peer.state === "probe")) return;
  if (peer.state === "probe") peer.becomeReplicate();
  else if (peer.state === "snapshot") {
    // Any position from which the log can continue is enough. It need not come from the snapshot
    // that was sent.
    if (peer.match + 1 >= r.log.firstIndex) {
      r.config.onEvent?.(
        { kind: "snapshot-recovered", progress: toPeerProgress(peer) },
        eventState(r),
      );
      peer.becomeProbe();
      peer.becomeReplicate();
    }
  } else peer.inflights.freeThrough(reply.index);
  if (commitByQuorum(r)) {
    releaseReads(r);
    scheduleAppends(r);
  } else if (peer.id !== r.id && peer.canLearnCommit(r.log.committed)) {
    sendAppend(r, peer, true);
  }
  if (peer.id === r.id) return;
  // Fill the inflight window. The loop terminates because each append takes up part of the window.
  while (sendAppend(r, peer, false)) {
    if (peer.state !== "replicate") break;
  }
  if (peer.id === r.transferee && peer.match === r.log.lastIndex) {
    sendTimeoutNow(r, peer.id);
    r.config.onEvent?.({ kind: "transfer-sent", to: peer.id, atOnce: false }, eventState(r));
  }
}

/** Handles a heartbeat reply, which shows that the peer is alive and follows this leader. */
export function onHeartbeatReply(
  r: RaftState,
  peer: Progress,
  reply: Extract<Message, { kind: "heartbeat-reply" }>,
): void {
  assert(r.role === "leader", "only a leader's heartbeats are answered");
  peer.active = true;
  peer.appendFlowPaused = false;
  // Send an empty append even if the window is full. If all appends in flight were lost, the peer's
  // rejection reveals it.
  if (peer.match < r.log.lastIndex || peer.state === "probe") sendAppend(r, peer, true);
  if (reply.readId === null) return;
  acknowledgeRound(r, reply.readId, peer.id);
}

function acknowledgeRound(r: RaftState, round: number, from: PeerId): void {
  const before = r.reads.confirmed;
  const reads = r.reads.acknowledge(round, from, (acknowledged) => isQuorum(r, acknowledged));
  if (r.reads.confirmed > before) r.lease?.recordConfirmed(r.reads.confirmed);
  respondToReads(r, reads);
}

/**
 * Appends proposals to the log. Returns null on success, or the reason for rejecting them. A
 * membership change that is not allowed now becomes an empty entry, because its proposer learns the
 * result only from the applied entries.
 */
export function acceptProposals(
  r: RaftState,
  proposals: readonly Proposal[],
): ProposeRefusal | null {
  assert(r.role === "leader", "only a leader accepts proposals");
  if (!r.peers.has(r.id)) return "removed";
  if (r.transferee !== null) return "transferring";
  let bytes = 0;
  for (const { data } of proposals) {
    if (data.length > ENTRY_BYTES_MAX) return "invalid";
    bytes += data.length;
  }
  // Limit memory use while no quorum responds. A first proposal of any size and empty proposals are
  // always accepted.
  const exceedsLimit = r.uncommittedBytes + bytes > r.config.uncommittedBytesMax;
  if (exceedsLimit && r.uncommittedBytes > 0 && bytes > 0) return "log-full";
  const accepted = proposals.map((proposal, offset): Proposal => {
    if (proposal.kind !== "membership") return proposal;
    const refusal = r.config.disableMembershipValidation
      ? null
      : membershipRefusal(r, proposal.data);
    if (refusal !== null) {
      if (r.config.onEvent !== undefined) emitChangeRefused(r, proposal.data);
      return { kind: "empty", data: NO_BYTES };
    }
    r.membershipPendingIndex = r.log.lastIndex + 1 + offset;
    return proposal;
  });
  appendAsLeader(r, accepted);
  return null;
}

/**
 * Returns the reason why a membership change is not allowed now, or null. The previous change must
 * be applied first.
 */
export function membershipRefusal(r: RaftState, data: Uint8Array): ProposeRefusal | null {
  const change = decodeMembershipChange(data);
  if (change === null) return "invalid";
  if (r.membershipPendingIndex > r.log.applied) return "membership-pending";
  if (isJoint(r.membership) !== leavesJoint(change)) {
    return isJoint(r.membership) ? "membership-pending" : "invalid";
  }
  return changeMembership(r.membership, change).ok ? null : "invalid";
}

function emitChangeRefused(r: RaftState, data: Uint8Array): void {
  const { membership, membershipPendingIndex: pendingIndex } = r;
  const change = decodeMembershipChange(data);
  let reason: "pending" | "joint" | "not-joint" | "invalid" = "invalid";
  if (change !== null) {
    if (pendingIndex > r.log.applied) reason = "pending";
    else if (isJoint(membership) && !leavesJoint(change)) reason = "joint";
    else if (!isJoint(membership) && leavesJoint(change)) reason = "not-joint";
  }
  r.config.onEvent?.(
    { kind: "change-refused", change, why: reason, pendingIndex, membership },
    eventState(r),
  );
}

/** Handles the read request `readId` from the peer `from`. */
export function handleReadRequest(r: RaftState, from: PeerId, readId: number): void {
  assert(r.role === "leader", "only a leader orders reads");
  // The requester can serve the read only after applying all committed entries, so send it any
  // deferred ones.
  const requester = r.peers.get(from);
  if (requester !== undefined) sendDeferredTo(r, requester);
  // A leader does not know the commit index until it commits an entry of its own term, so the read
  // must wait (Raft 8).
  if (!r.committedInTerm()) {
    if (r.readsBeforeCommit.length < READS_WAITING_MAX) {
      r.readsBeforeCommit.push({ from, readId });
    }
    return;
  }
  const read = { from, readId, index: r.log.committed };
  if (hasValidLease(r)) respondToReads(r, [read]);
  else r.reads.add(read);
}

/** Returns whether this leader can answer reads without a heartbeat round (raft/lease.ts). */
function hasValidLease(r: RaftState): boolean {
  const clock = r.config.leaseClock;
  return r.lease !== null && clock !== undefined && r.lease.isValidAt(clock.now());
}

/**
 * Sends the periodic heartbeats. With lease reads, each broadcast is a separate round, so that the
 * replies renew the lease.
 */
export function heartbeat(r: RaftState): void {
  assert(r.role === "leader", "only a leader sends heartbeats");
  if (r.lease === null) {
    broadcastHeartbeat(r, r.reads.newestRoundId());
    return;
  }
  const round = r.reads.startRound();
  acknowledgeRound(r, round, r.id);
  broadcastHeartbeat(r, round);
}

/** Starts the heartbeat round for the reads that were collected since the last Ready. */
export function flushReads(r: RaftState): void {
  if (r.role !== "leader") return;
  const round = r.reads.closeBatch();
  if (round === null) return;
  // A single voter confirms its own reads.
  acknowledgeRound(r, round, r.id);
  if (r.reads.confirmed < round) broadcastHeartbeat(r, round);
}

function releaseReads(r: RaftState): void {
  if (r.readsBeforeCommit.length === 0 || !r.committedInTerm()) return;
  const waiting = r.readsBeforeCommit;
  r.readsBeforeCommit = [];
  for (const { from, readId } of waiting) handleReadRequest(r, from, readId);
}

function respondToReads(r: RaftState, reads: readonly ReadRequest[]): void {
  for (const { from, readId, index } of reads) {
    assert(index <= r.log.committed, "a read sees only what is committed");
    if (from === r.id) r.completedReads.push({ readId, index });
    else {
      send(r, {
        kind: "read-index-reply",
        from: r.id,
        to: from,
        term: r.term,
        readId,
        index,
      });
    }
  }
}

/**
 * Transfers leadership to the voter `to` once it has the whole log. The transfer is aborted after
 * one election timeout.
 */
export function startTransfer(r: RaftState, to: PeerId): void {
  assert(r.role === "leader", "only a leader transfers leadership");
  const peer = r.peers.get(to);
  if (peer === undefined || peer.learner || r.transferee === to) return;
  r.transferee = null;
  if (to === r.id) return;
  r.electionElapsed = 0;
  r.transferee = to;
  sendDeferred(r);
  r.config.onEvent?.({ kind: "transfer-starts", to }, eventState(r));
  if (peer.match === r.log.lastIndex) {
    sendTimeoutNow(r, to);
    r.config.onEvent?.({ kind: "transfer-sent", to, atOnce: true }, eventState(r));
  } else sendAppend(r, peer, true);
}

function sendTimeoutNow(r: RaftState, to: PeerId): void {
  assert(to !== r.id, "a leader does not transfer leadership to itself");
  // The receiver can be elected while this leader is alive, even if the message arrives late, so
  // the lease must end now.
  r.lease?.forfeit();
  send(r, { kind: "timeout-now", from: r.id, to, term: r.term });
}
