/** Elections: pre-vote and vote (Raft 5.2, 5.4.1, thesis 9.6). */
import { assert } from "../lib/assert.ts";
import { Lease } from "./lease.ts";
import { CAMPAIGN_SOON_TICKS_MAX } from "./limits.ts";
import { isVoter } from "./membership.ts";
import { jointVote } from "./quorum.ts";
import { appendAsLeader } from "./replication.ts";
import {
  becomeFollower,
  eventState,
  type RaftState,
  reset,
  send,
  sendAfterAppend,
} from "./state.ts";
import { traceStep } from "./trace-emit.ts";
import type { Message, PeerId } from "./types.ts";

const NO_BYTES = new Uint8Array(0);

type VoteRequest = Extract<Message, { kind: "vote" | "prevote" }>;
type VoteReply = Extract<Message, { kind: "vote-reply" | "prevote-reply" }>;

/**
 * Starts an election if this peer is eligible. With pre-vote, it first checks whether it could win,
 * which changes no term and so does not disrupt a leader. A leadership transfer skips the pre-vote,
 * and its votes are granted even if the leader is alive.
 */
export function campaign(r: RaftState, trigger: "timeout" | "transfer"): void {
  r.campaignInTicks = null;
  if (r.role === "leader") return;
  if (!r.canCampaign()) {
    r.config.onEvent?.({ kind: "campaign-refused", why: "not-electable" }, eventState(r));
    return;
  }
  // A committed membership change that is not applied yet might remove this peer from the voters.
  if (r.log.hasUnappliedMembershipChange()) {
    r.config.onEvent?.({ kind: "campaign-refused", why: "change-unapplied" }, eventState(r));
    return;
  }
  r.config.onEvent?.({ kind: "campaigns" }, eventState(r));
  if (trigger === "transfer") voteCampaign(r, true);
  else if (r.config.preVote) preCampaign(r);
  else voteCampaign(r, false);
}

function preCampaign(r: RaftState): void {
  r.role = "precandidate";
  r.leader = null;
  r.votes = new Map();
  r.config.onEvent?.({ kind: "became", role: "precandidate" }, eventState(r));
  requestVotes(r, "prevote", false);
}

function voteCampaign(r: RaftState, transfer: boolean): void {
  assert(r.role !== "leader", "a leader is not a candidate");
  reset(r, r.term + 1);
  r.vote = r.id;
  r.role = "candidate";
  if (r.config.trace !== undefined) traceStep(r, "BecomeCandidate");
  r.config.onEvent?.({ kind: "became", role: "candidate" }, eventState(r));
  requestVotes(r, "vote", transfer);
}

function requestVotes(r: RaftState, kind: "vote" | "prevote", transfer: boolean): void {
  // A pre-vote asks about the next term without entering it.
  const term = kind === "prevote" ? r.term + 1 : r.term;
  for (const id of r.peers.keys()) {
    if (!isVoter(r.membership, id)) continue;
    if (id === r.id) {
      // The peer's own vote counts only once it is durable, like any other vote.
      const reply = kind === "prevote" ? "prevote-reply" : "vote-reply";
      sendAfterAppend(r, { kind: reply, from: r.id, to: r.id, term, granted: true });
      continue;
    }
    r.config.onEvent?.({ kind: "vote-requested", request: kind, to: id }, eventState(r));
    const { lastIndex, lastTerm } = r.log;
    const request = { kind, from: r.id, to: id, term, lastIndex, lastTerm, transfer } as const;
    if (kind === "prevote" || r.config.requestVotesBeforeSave) send(r, request);
    else sendAfterAppend(r, request);
  }
}

/**
 * Returns whether a vote request must be ignored because this peer recently had contact with its
 * leader. This is the follower's part of checkQuorum.
 */
export function inLeaderLease(r: RaftState, request: VoteRequest): boolean {
  if (request.transfer || !r.config.checkQuorum) return false;
  // The leader's lease relies on this peer even after the peer has forgotten the leader, campaigned
  // or restarted.
  if (r.config.readMode === "lease") {
    return r.role !== "leader"
      ? r.leaderSilentTicks < r.config.electionTicks
      : r.electionElapsed < r.config.electionTicks;
  }
  return r.leader !== null && r.electionElapsed < r.config.electionTicks;
}

/**
 * Responds to a vote request for the current term, or to a pre-vote request for the current or a
 * later term.
 */
export function handleVoteRequest(r: RaftState, request: VoteRequest): void {
  const isPreVote = request.kind === "prevote";
  assert(
    isPreVote ? request.term >= r.term : request.term === r.term,
    "requests from earlier terms do not reach this handler",
  );
  const canVote =
    r.vote === request.from ||
    (r.vote === null && r.leader === null) ||
    (isPreVote && request.term > r.term);
  const granted = canVote && r.log.isUpToDate(request.lastIndex, request.lastTerm);
  const kind = isPreVote ? "prevote-reply" : "vote-reply";
  r.config.onEvent?.(
    { kind: granted ? "vote-cast" : "vote-refused", message: request },
    eventState(r),
  );
  // A grant carries the requested term, which for a pre-vote differs from the local term. A
  // rejection carries the local term.
  const term = granted ? request.term : r.term;
  const reply = { kind, from: r.id, to: request.from, term, granted } as const;
  const commitTerm = r.config.rejectionsCarryCommit ? r.log.term(r.log.committed) : null;
  if (granted || commitTerm === null) sendAfterAppend(r, reply);
  else {
    sendAfterAppend(r, { ...reply, committed: { index: r.log.committed, term: commitTerm } });
  }
  // The candidate's log is behind this peer's log, so it cannot win. Campaign immediately.
  if (isPreVote && !granted && r.campaignInTicks !== null && r.leader === null)
    campaign(r, "timeout");
  if (granted && !isPreVote) {
    r.electionElapsed = 0;
    r.campaignInTicks = null;
    r.vote = request.from;
  }
}

/** Counts a vote. Returns true when this peer has just become leader. */
export function countVote(r: RaftState, reply: VoteReply): boolean {
  const expectedKind = r.role === "precandidate" ? "prevote-reply" : "vote-reply";
  if (reply.kind !== expectedKind) return false;
  assert(r.role === "precandidate" || r.role === "candidate", "only a candidate counts votes");
  if (!r.votes.has(reply.from)) r.votes.set(reply.from, reply.granted);
  emitVoteCounted(r, reply);
  const result = jointVote(r.membership, (id) => r.votes.get(id) ?? null);
  if (result === "lost") becomeFollower(r, r.term, null);
  if (result !== "won") return false;
  if (r.role === "precandidate") {
    voteCampaign(r, false);
    return false;
  }
  becomeLeader(r);
  return true;
}

function emitVoteCounted(r: RaftState, { kind, from, granted }: VoteReply): void {
  if (r.config.onEvent === undefined) return;
  let grants = 0;
  let refusals = 0;
  for (const [id, vote] of r.votes) {
    if (!isVoter(r.membership, id)) continue;
    if (vote) grants += 1;
    else refusals += 1;
  }
  const request = kind === "vote-reply" ? "vote" : "prevote";
  r.config.onEvent?.(
    { kind: "vote-counted", request, from, granted, grants, refusals },
    eventState(r),
  );
}

/**
 * Advances the commit index to the entry named in a vote rejection, if this log has it. A removed
 * leader may step down before the last voter learns of the removal. Without this step, that voter
 * would wait forever for the old leader's vote. raft-rs does the same.
 */
export function learnCommitFromRefusal(r: RaftState, reply: VoteReply): void {
  const { committed } = reply;
  if (reply.granted || committed === undefined || committed.index <= r.log.committed) return;
  assert(Number.isSafeInteger(committed.index), "a commit index is a safe integer");
  if (!r.log.matches(committed.index, committed.term)) return;
  r.log.commitThrough(committed.index);
  assert(r.role !== "leader", "a leader does not learn commits from other peers");
  // The membership is about to change, and the votes were requested under the old one.
  if (r.role !== "follower" && r.log.hasUnappliedMembershipChange())
    becomeFollower(r, r.term, null);
}

function becomeLeader(r: RaftState): void {
  assert(
    r.role === "candidate" && r.vote === r.id,
    "a leader was a candidate that voted for itself",
  );
  reset(r, r.term);
  r.leader = r.id;
  r.role = "leader";
  const self = r.peers.get(r.id);
  assert(self !== undefined, "a leader is a member");
  self.becomeReplicate();
  self.active = true;
  // The inherited log may contain uncommitted membership changes. Accept no new change until the
  // whole log is applied.
  r.membershipPendingIndex = r.log.lastIndex;
  if (r.config.trace !== undefined) traceStep(r, "BecomeLeader");
  const { leaseClock, electionTicks, leaseMarginTicks } = r.config;
  if (r.config.readMode === "lease" && leaseClock !== undefined) {
    r.lease = new Lease((electionTicks - leaseMarginTicks) * leaseClock.tickMs);
  }
  // Committing an entry of the new term also commits the inherited entries.
  appendAsLeader(r, [{ kind: "empty", data: NO_BYTES }]);
  r.config.onEvent?.({ kind: "became", role: "leader" }, eventState(r));
}

/**
 * Handles a closed connection to the leader. The peer forgets the leader, so that it can grant
 * pre-votes, and campaigns soon. Each voter's delay depends on its rank, so that the first can win
 * before the next starts. This avoids split votes.
 */
export function loseLeader(r: RaftState): void {
  const lostLeader = r.leader;
  assert(lostLeader !== null && r.role !== "leader", "only a follower with a leader can lose it");
  // With lease reads, a follower keeps its leader until the lease has certainly expired.
  if (r.config.readMode === "lease") return;
  r.leader = null;
  if (!r.canCampaign() || r.campaignPolicy === "late") return;
  const rank = rankAmongVoters(r, lostLeader);
  if (rank === 0) campaign(r, "timeout");
  else r.campaignInTicks = Math.min(rank + 1, CAMPAIGN_SOON_TICKS_MAX);
}

function rankAmongVoters(r: RaftState, lostLeader: PeerId): number {
  let rank = 0;
  for (const id of r.peers.keys()) {
    if (id === r.id) break;
    if (id !== lostLeader && isVoter(r.membership, id)) rank += 1;
  }
  return rank;
}
