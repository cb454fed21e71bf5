/** Takes a message into the state machine (etcd's Step), by its term, its kind and the peer's role. */
import { assert } from "../lib/assert.ts";
import {
  answerVoteRequest,
  campaign,
  countVote,
  inLeaderLease,
  learnCommitFromRefusal,
} from "./election.ts";
import { onAppend, onHeartbeat, onSnapshot } from "./follower.ts";
import { acceptProposals, handleReadRequest, onAppendReply, onHeartbeatReply } from "./leader.ts";
import { becomeFollower, eventState, type RaftState, sendAfterAppend } from "./state.ts";
import { traceMessage } from "./trace-emit.ts";
import type { Message, PeerId } from "./types.ts";

/**
 * Takes a message that is meant for this peer, from another one or from itself. Messages of later terms are followed,
 * those of earlier ones only answered.
 */
export function step(r: RaftState, message: Message): void {
  assert(Number.isSafeInteger(message.term), "a message's term is a safe integer");
  if (r.config.trace !== undefined) traceMessage(r, "Receive", message);
  // Requests to the leader, whichever it is, belong to no term.
  if (message.kind !== "propose" && message.kind !== "read-index") {
    if (message.term > r.term && !meetLaterTerm(r, message)) return;
    if (message.term < r.term) {
      meetEarlierTerm(r, message);
      return;
    }
  }
  switch (message.kind) {
    case "vote":
    case "prevote":
      answerVoteRequest(r, message);
      return;
    case "vote-reply":
    case "prevote-reply":
      if (r.role !== "leader") learnCommitFromRefusal(r, message);
      if (r.role === "candidate" || r.role === "precandidate") countVote(r, message);
      return;
    case "append":
    case "heartbeat":
    case "snapshot":
      if (r.role === "leader") assert(false, `a term has one leader: ${message.from} leads too`);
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
      r.readsDone.push({ readId: message.readId, index: message.index });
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
      // Handed on once: a proposal that met no leader here is lost, and its proposer asks again.
      if (r.role === "leader" && message.entries.length > 0) {
        const accepted = acceptProposals(r, message.entries) === null;
        const proposer = r.peers.get(message.from);
        if (accepted && proposer !== undefined) proposer.proposed = r.log.lastIndex;
      }
      return;
    case "read-index":
      if (r.role === "leader") handleReadRequest(r, message.from, message.readId);
      return;
    default:
      message satisfies never;
  }
}

/** A message from a later term than ours: follow it there, unless it only asks. False when it is to be ignored. */
function meetLaterTerm(r: RaftState, message: Message): boolean {
  switch (message.kind) {
    case "vote":
    case "prevote":
      if (inLeaderLease(r, message)) {
        const ticksLeft = r.config.electionTicks - r.electionElapsed;
        r.config.onEvent?.({ kind: "vote-ignored", message, ticksLeft }, eventState(r));
        return false;
      }
      if (message.kind === "vote") followLater(r, message, null);
      return true;
    case "prevote-reply":
      // A grant carries the term that was asked about; it becomes ours only when a quorum has granted.
      if (!message.granted) followLater(r, message, null);
      return true;
    case "append":
    case "heartbeat":
    case "snapshot":
      followLater(r, message, message.from);
      return true;
    default:
      followLater(r, message, null);
      return true;
  }
}

function followLater(r: RaftState, message: Message, leader: PeerId | null): void {
  r.config.onEvent?.({ kind: "later-term", message }, eventState(r));
  becomeFollower(r, message.term, leader);
}

/** A message from an earlier term: tell a leader or a candidate of that term that it is over. */
function meetEarlierTerm(r: RaftState, message: Message): void {
  const reply = { from: r.id, to: message.from, term: r.term };
  const { checkQuorum, preVote } = r.config;
  if (message.kind === "append" || message.kind === "heartbeat") {
    if (!checkQuorum && !preVote) return;
    // Without this reply a leader of an old term would never hear of the new one, since pre-votes carry none.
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
