/** Dispatches a message according to its term, its kind and the peer's role (etcd's Step). */
import { assert } from "../lib/assert.ts";
import {
  campaign,
  countVote,
  handleVoteRequest,
  inLeaderLease,
  learnCommitFromRefusal,
} from "./election.ts";
import { onAppend, onHeartbeat, onSnapshot } from "./follower.ts";
import { acceptProposals, handleReadRequest, onAppendReply, onHeartbeatReply } from "./leader.ts";
import { becomeFollower, eventState, type RaftState, sendAfterAppend } from "./state.ts";
import { traceMessage } from "./trace-emit.ts";
import type { Message, PeerId } from "./types.ts";

/**
 * Handles a message for this peer, from another peer or from itself. A later term usually makes
 * this peer a follower in that term. A message from an earlier term at most gets a reply.
 */
export function step(r: RaftState, message: Message): void {
  assert(Number.isSafeInteger(message.term), "a message's term is a safe integer");
  if (r.config.trace !== undefined) traceMessage(r, "Receive", message);
  // Forwarded proposals and reads do not belong to any term.
  if (message.kind !== "propose" && message.kind !== "read-index") {
    if (message.term > r.term && !handleLaterTerm(r, message)) return;
    if (message.term < r.term) {
      handleEarlierTerm(r, message);
      return;
    }
  }
  switch (message.kind) {
    case "vote":
    case "prevote":
      handleVoteRequest(r, message);
      return;
    case "vote-reply":
    case "prevote-reply":
      if (r.role !== "leader") learnCommitFromRefusal(r, message);
      if (r.role === "candidate" || r.role === "precandidate") countVote(r, message);
      return;
    case "append":
    case "heartbeat":
    case "snapshot":
      if (r.role === "leader")
        assert(false, `a term has one leader (both this node and ${message.from} are leaders)`);
      if (r.role !== "follower") becomeFollower(r, r.term, message.from);
      if (message.kind === "append") onAppend(r, message);
      else if (message.kind === "heartbeat") onHeartbeat(r, message);
      else onSnapshot(r, message);
      return;
    case "timeout-now":
      if (r.role !== "follower") return;
      r.config.onEvent?.({ kind: "transfer-received", from: message.from }, eventState(r));
      campaign(r, "transfer");
      return;
    case "read-index-reply":
      r.completedReads.push({ readId: message.readId, index: message.index });
      return;
    case "append-reply":
    case "heartbeat-reply": {
      const peer = r.role === "leader" ? r.peers.get(message.from) : undefined;
      if (peer === undefined) return;
      if (message.kind === "append-reply") onAppendReply(r, peer, message);
      else onHeartbeatReply(r, peer, message);
      return;
    }
    case "propose":
      // A proposal is forwarded only once. If this peer is not the leader, it is dropped and the
      // proposer retries.
      if (r.role === "leader" && message.entries.length > 0) {
        const accepted = acceptProposals(r, message.entries) === null;
        const proposer = r.peers.get(message.from);
        if (accepted && proposer !== undefined) proposer.lastProposedIndex = r.log.lastIndex;
      }
      return;
    case "read-index":
      if (r.role === "leader") handleReadRequest(r, message.from, message.readId);
      return;
    default:
      message satisfies never;
  }
}

/**
 * Handles a message from a later term. The peer enters that term, except for pre-vote requests and
 * grants. Returns false if the message must be ignored.
 */
function handleLaterTerm(r: RaftState, message: Message): boolean {
  switch (message.kind) {
    case "vote":
    case "prevote":
      if (inLeaderLease(r, message)) {
        const ticksLeft = r.config.electionTicks - r.electionElapsed;
        r.config.onEvent?.({ kind: "vote-ignored", message, ticksLeft }, eventState(r));
        return false;
      }
      if (message.kind === "vote") enterLaterTerm(r, message, null);
      return true;
    case "prevote-reply":
      // A grant carries the requested term, which this peer enters only after a quorum has granted
      // the pre-vote.
      if (!message.granted) enterLaterTerm(r, message, null);
      return true;
    case "append":
    case "heartbeat":
    case "snapshot":
      enterLaterTerm(r, message, message.from);
      return true;
    default:
      enterLaterTerm(r, message, null);
      return true;
  }
}

function enterLaterTerm(r: RaftState, message: Message, leader: PeerId | null): void {
  r.config.onEvent?.({ kind: "later-term", message }, eventState(r));
  becomeFollower(r, message.term, leader);
}

/**
 * Handles a message from an earlier term, by informing an outdated leader or pre-candidate of the
 * current term.
 */
function handleEarlierTerm(r: RaftState, message: Message): void {
  const reply = { from: r.id, to: message.from, term: r.term };
  const { checkQuorum, preVote } = r.config;
  if (message.kind === "append" || message.kind === "heartbeat") {
    if (!checkQuorum && !preVote) return;
    // Without this reply, an outdated leader would never learn of the new term, because pre-votes
    // do not advance terms.
    sendAfterAppend(r, {
      ...reply,
      kind: "append-reply",
      index: 0,
      rejected: false,
      hintIndex: 0,
      hintTerm: 0,
    });
  } else if (message.kind === "prevote") {
    r.config.onEvent?.({ kind: "vote-refused", message }, eventState(r));
    sendAfterAppend(r, { ...reply, kind: "prevote-reply", granted: false });
  } else r.config.onEvent?.({ kind: "earlier-term", message }, eventState(r));
}
