/** The state of one peer, and the transitions that all roles share. */
import { assert } from "../lib/assert.ts";
import type { RaftConfig } from "./config.ts";
import type { EventState } from "./events.ts";
import type { Lease } from "./lease.ts";
import { RaftLog } from "./log.ts";
import { EMPTY_MEMBERSHIP, isVoter, members } from "./membership.ts";
import { Inflights, Progress } from "./progress.ts";
import { ReadRounds } from "./read-index.ts";
import { traceMessage, traceStep } from "./trace-emit.ts";
import type {
  CampaignPolicy,
  Membership,
  Message,
  PeerId,
  Ready,
  Role,
  SavedState,
} from "./types.ts";

/** The mutable state of one core. Only functions in src/raft modify it, one call at a time. */
export class RaftState {
  readonly config: RaftConfig;
  readonly id: PeerId;
  readonly log: RaftLog;

  term: number;
  vote: PeerId | null;
  role: Role = "follower";
  leader: PeerId | null = null;

  /**
   * The membership as of the last applied entry. As in etcd, a change takes effect when it is
   * applied, not when it is appended.
   */
  membership: Membership;
  /**
   * The progress of each member, sorted by ID so that the same inputs produce the same messages.
   */
  peers: Map<PeerId, Progress> = new Map();

  /** The votes received in the current election or pre-vote. */
  votes: Map<PeerId, boolean> = new Map();
  /**
   * The ticks since the last message from the leader (on a follower), or since the last quorum
   * check (on a leader).
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /**
   * The ticks since the last message from a leader, for lease reads. A restarted peer must assume
   * that it has just received one. A peer in term 0 cannot have answered a leader, because it saves
   * its term before it responds.
   */
  leaderSilentTicks: number;
  /**
   * The number of ticks after which this peer campaigns. It is chosen randomly from [electionTicks,
   * 2 * electionTicks) on each reset.
   */
  electionTimeout: number;
  /**
   * The ticks until this follower campaigns early because the connection to its leader has closed.
   */
  campaignInTicks: number | null = null;
  campaignPolicy: CampaignPolicy = "normal";

  /**
   * The target of a leadership transfer in progress. The leader accepts no proposals during a
   * transfer.
   */
  transferee: PeerId | null = null;
  /** The leader accepts no membership change until all entries through this index are applied. */
  membershipPendingIndex = 0;
  /** The size of the payloads that the leader has accepted but not yet applied. */
  uncommittedBytes = 0;
  /**
   * True if the leader must send appends to its followers. They are built for the next Ready, so
   * that one message carries many proposals.
   */
  appendsDue = false;
  /** True if the leader has not yet acknowledged its latest entries to itself. */
  selfAckDue = false;
  reads: ReadRounds = new ReadRounds();
  /** The leader's lease, if lease reads are enabled. */
  lease: Lease | null = null;
  /** The reads that the leader received before its first commit in this term. */
  readsBeforeCommit: { readonly from: PeerId; readonly readId: number }[] = [];

  /** Messages for the next Ready that can be sent immediately. */
  messages: Message[] = [];
  /**
   * Messages that are sent only after the next Ready is durable, because they depend on saved
   * state: votes, vote requests and acknowledgements. This includes the peer's vote and
   * acknowledgement to itself.
   */
  messagesAfterAppend: Message[] = [];
  completedReads: Ready["reads"][number][] = [];

  constructor(config: RaftConfig, saved: SavedState) {
    this.config = config;
    this.id = config.id;
    this.log = new RaftLog(saved);
    this.term = saved.hardState.term;
    this.vote = saved.hardState.vote;
    this.electionTimeout = randomElectionTimeout(config);
    this.leaderSilentTicks = this.term === 0 ? config.electionTicks : 0;
    this.membership = saved.snapshot?.membership ?? EMPTY_MEMBERSHIP;
    assert(
      this.log.lastTerm <= this.term || this.log.lastIndex === saved.snapshot?.index,
      "the saved term is not below that of the saved entries",
    );
    rebuildPeers(this);
  }

  /** Returns whether this peer may campaign. It must be a voter without a pending snapshot. */
  canCampaign(): boolean {
    if (this.campaignPolicy === "never") return false;
    return isVoter(this.membership, this.id) && this.log.pendingSnapshot === null;
  }

  /**
   * Returns whether an entry of the current term is committed. Until then, a leader does not know
   * the true commit index (Raft 8).
   */
  committedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }
}

/**
 * Enters or restarts `term`, and clears the leader, the collected votes and the peers' progress.
 */
export function reset(r: RaftState, term: number): void {
  assert(Number.isSafeInteger(term) && term >= r.term, "the term never decreases");
  if (term !== r.term) {
    r.term = term;
    r.vote = null;
  }
  r.leader = null;
  r.electionElapsed = 0;
  r.heartbeatElapsed = 0;
  r.electionTimeout = randomElectionTimeout(r.config);
  r.campaignInTicks = null;
  r.transferee = null;
  r.votes = new Map();
  r.membershipPendingIndex = 0;
  r.uncommittedBytes = 0;
  r.appendsDue = false;
  r.selfAckDue = false;
  // Drop unanswered reads. The requesters retry them.
  r.reads = new ReadRounds();
  r.readsBeforeCommit = [];
  r.lease = null;
  r.peers = new Map();
  rebuildPeers(r);
  for (const peer of r.peers.values()) {
    peer.active = false;
    peer.next = r.log.lastIndex + 1;
    if (peer.id === r.id) peer.match = r.log.lastIndex;
  }
}

/** Returns whether the message is a reply to a request. */
export function isReply(message: Message): boolean {
  switch (message.kind) {
    case "append-reply":
    case "heartbeat-reply":
    case "vote-reply":
    case "prevote-reply":
    case "read-index-reply":
      return true;
    default:
      return false;
  }
}

/** Queues a message for the next Ready. It can be sent immediately. */
export function send(r: RaftState, message: Message): void {
  assert(message.to !== r.id, "self-addressed messages use sendAfterAppend");
  r.messages.push(message);
  if (r.config.trace !== undefined) traceMessage(r, "Send", message);
}

/**
 * Queues a message that is sent once the next Ready is durable. A self-addressed message is
 * delivered at that point.
 */
export function sendAfterAppend(r: RaftState, message: Message): void {
  assert(message.from === r.id, "a message is from the local peer");
  r.messagesAfterAppend.push(message);
  if (r.config.trace !== undefined) traceMessage(r, "Send", message);
}

/** Becomes a follower in `term`. `leader` is null if the leader is not known yet. */
export function becomeFollower(r: RaftState, term: number, leader: PeerId | null): void {
  reset(r, term);
  r.leader = leader;
  r.role = "follower";
  if (r.config.trace !== undefined) traceStep(r, "BecomeFollower");
  assert(leader !== r.id, "a peer does not follow itself");
  r.config.onEvent?.({ kind: "became", role: "follower" }, eventState(r));
}

/** Records a message from the current leader, and cancels any planned election. */
export function recordLeaderContact(r: RaftState, leader: PeerId): void {
  assert(r.role === "follower", "only a follower listens to a leader");
  assert(r.leader === null || r.leader === leader, "a term has one leader");
  r.electionElapsed = 0;
  r.leaderSilentTicks = 0;
  r.campaignInTicks = null;
  r.leader = leader;
}

/** Updates the progress map to match the membership. Remaining peers keep their progress. */
export function rebuildPeers(r: RaftState): void {
  const previous = r.peers;
  r.peers = new Map();
  for (const id of members(r.membership)) {
    const learner = r.membership.learners.includes(id);
    const existing = previous.get(id);
    if (existing !== undefined) {
      existing.learner = learner;
      r.peers.set(id, existing);
      continue;
    }
    const window = new Inflights(r.config.inflightMessagesMax, r.config.inflightBytesMax);
    const peer = new Progress(id, 0, Math.max(r.log.lastIndex, 1), learner, window);
    // Give a new member one election timeout to respond before it counts as inactive.
    peer.active = true;
    r.peers.set(id, peer);
  }
}

function randomElectionTimeout(config: RaftConfig): number {
  return config.electionTicks + config.random.below(config.electionTicks);
}

/**
 * Returns the state that accompanies an event. Call it inside `r.config.onEvent?.(...)`, so that it
 * is skipped if there is no listener.
 */
export function eventState(r: RaftState): EventState {
  const { id, term, vote, log } = r;
  return {
    id,
    term,
    vote,
    commit: log.committed,
    applied: log.applied,
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    voters: r.membership.voters,
  };
}
