/**
 * The consensus state machine. It takes ticks, messages and requests, and returns work for its
 * driver. It performs no I/O (see RaftCore).
 */
import { assert, present } from "../lib/assert.ts";
import { applyConfChange, leaveJointWhenDue } from "./apply-conf-change.ts";
import type { CreateRaft, RaftConfig } from "./config.ts";
import { campaign, loseLeader } from "./election.ts";
import { checkInvariants } from "./invariants.ts";
import {
  acceptProposals,
  flushReads,
  handleReadRequest,
  membershipRefusal,
  type ProposeRefusal,
  startTransfer,
} from "./leader.ts";
import { ENTRY_BYTES_MAX, SAVES_IN_FLIGHT_MAX, validateConfig } from "./limits.ts";
import { encodeMembershipChange } from "./membership.ts";
import { toPeerProgress } from "./progress.ts";
import { deferredThrough } from "./quorum-first.ts";
import { endSnapshot, flushAppends, flushSelfAck, sendDeferred } from "./replication.ts";
import { eventState, isReply, RaftState, send } from "./state.ts";
import { step } from "./step.ts";
import { tick, tickHeartbeat } from "./tick.ts";
import { traceStep } from "./trace-emit.ts";
import type {
  CampaignPolicy,
  Entry,
  HardState,
  MembershipChange,
  Message,
  PeerId,
  ProposeResult,
  RaftCore,
  RaftStatus,
  Ready,
  Role,
  SavedState,
  Snapshot,
  StorageAck,
} from "./types.ts";

/**
 * Creates a core that resumes from `saved`. With empty state, it waits for a leader to contact it.
 * See raft/bootstrap.ts for the first manager of a cluster. Asserts that the configuration is valid
 * and that `saved` is consistent.
 */
export const createRaft: CreateRaft = (config, saved) => new Core(config, saved);

/** A save in flight, with the self-addressed messages to deliver once it is durable. */
interface PendingSave {
  readonly token: StorageAck | null;
  readonly toSelf: readonly Message[];
}

class Core implements RaftCore {
  readonly #r: RaftState;
  /** The saves in flight, in Ready order. There is at most one without async storage writes. */
  #pendingSaves: PendingSave[] = [];
  /**
   * The last index that the outstanding Ready asked to apply. Only used without async storage
   * writes.
   */
  #applyThrough = 0;
  #isLastReadyAdvanced = true;
  /** The hard state that was last returned to the driver. */
  #hardState: HardState;
  #leader: PeerId | null = null;
  #role: Role = "follower";

  constructor(config: RaftConfig, saved: SavedState) {
    validateConfig(config);
    assert(Number.isSafeInteger(saved.hardState.term), "the saved term is a safe integer");
    this.#r = new RaftState(config, saved);
    this.#hardState = this.#currentHardState();
    if (config.trace !== undefined) traceStep(this.#r, "InitState");
    this.#emitStartEvents();
    checkInvariants(this.#r);
  }

  #emitStartEvents(): void {
    const r = this.#r;
    r.config.onEvent?.({ kind: "membership-in-effect", membership: r.membership }, eventState(r));
    r.config.onEvent?.({ kind: "became", role: r.role }, eventState(r));
    r.config.onEvent?.({ kind: "started" }, eventState(r));
  }

  tickHeartbeat(): void {
    tickHeartbeat(this.#r);
    checkInvariants(this.#r);
  }

  tick(count = 1): void {
    tick(this.#r, count);
    checkInvariants(this.#r);
  }

  step(message: Message): void {
    // Drop messages that are addressed to another peer or that claim to come from this peer.
    if (message.to !== this.#r.id || message.from === this.#r.id) return;
    // Drop replies from non-members, because their term must not affect this peer. The leader is an
    // exception, because it can answer the reads of a joining peer that knows no members yet.
    const { peers, leader } = this.#r;
    if (isReply(message) && !peers.has(message.from) && message.from !== leader) return;
    step(this.#r, message);
    checkInvariants(this.#r);
  }

  campaign(): void {
    campaign(this.#r, "timeout");
    checkInvariants(this.#r);
  }

  setCampaignPolicy(policy: CampaignPolicy): void {
    this.#r.campaignPolicy = policy;
  }

  propose(data: Uint8Array): ProposeResult {
    if (data.length > ENTRY_BYTES_MAX) return this.#refuse("invalid");
    return this.#propose({ kind: "normal", data });
  }

  proposeMembership(change: MembershipChange): ProposeResult {
    const r = this.#r;
    const data = encodeMembershipChange(change);
    if (r.role === "leader" && r.config.refusedMembership === "told") {
      // This is stricter than for forwarded changes: the leader must first commit an entry of its
      // own term.
      if (!r.committedInTerm()) return this.#refuse("membership-pending");
      const refusal = membershipRefusal(r, data);
      if (refusal !== null) return this.#refuse(refusal);
    }
    return this.#propose({ kind: "membership", data });
  }

  #propose(proposal: Pick<Entry, "kind" | "data">): ProposeResult {
    const r = this.#r;
    if (r.role !== "leader") {
      const removed = r.peers.size > 0 && !r.peers.has(r.id);
      if (r.leader === null || r.config.disableProposalForwarding) {
        r.config.onEvent?.({ kind: "proposal-dropped", leader: r.leader }, eventState(r));
        return this.#refuse(removed && r.leader === null ? "removed" : "no-leader");
      }
      send(r, { kind: "propose", from: r.id, to: r.leader, term: 0, entries: [proposal] });
      return { ok: true, index: null, term: null };
    }
    const refusal = acceptProposals(r, [proposal]);
    if (refusal !== null) return this.#refuse(refusal);
    checkInvariants(r);
    return { ok: true, index: r.log.lastIndex, term: r.term };
  }

  #refuse(reason: ProposeRefusal): ProposeResult {
    return { ok: false, reason, leader: this.#r.leader };
  }

  readIndex(readId: number): void {
    const r = this.#r;
    assert(Number.isSafeInteger(readId), "a read's number is a safe integer");
    if (r.role === "leader") handleReadRequest(r, r.id, readId);
    else if (r.leader !== null) {
      send(r, { kind: "read-index", from: r.id, to: r.leader, term: 0, readId });
    }
  }

  transferLeadership(to: PeerId): void {
    if (this.#r.role === "leader") startTransfer(this.#r, to);
    checkInvariants(this.#r);
  }

  peerUnreachable(id: PeerId): void {
    const r = this.#r;
    if (r.role === "leader") {
      const peer = r.peers.get(id);
      if (peer?.state === "replicate" && id !== r.id) peer.becomeProbe();
      else if (peer?.state === "snapshot") endSnapshot(peer, false);
      // The unreachable peer may be in the minimal quorum, so send the deferred entries to all
      // peers now.
      sendDeferred(r);
      if (peer !== undefined) {
        r.config.onEvent?.(
          { kind: "peer-unreachable", progress: toPeerProgress(peer) },
          eventState(r),
        );
      }
    } else if (r.leader === id) loseLeader(r);
    checkInvariants(r);
  }

  snapshotSent(id: PeerId, ok: boolean): void {
    const r = this.#r;
    const peer = r.role === "leader" ? r.peers.get(id) : undefined;
    if (peer !== undefined) endSnapshot(peer, ok);
    checkInvariants(r);
  }

  compact(snapshot: Snapshot, keepFrom: number): void {
    assert(Number.isSafeInteger(keepFrom) && keepFrom > 0, "keepFrom is an index");
    this.#r.log.compact(snapshot, keepFrom);
    checkInvariants(this.#r);
  }

  forgetLeader(): void {
    const r = this.#r;
    // The leader's lease relies on every follower that acknowledged it.
    if (r.role === "follower" && r.config.readMode === "lease") {
      r.config.onEvent?.({ kind: "forgetting-refused" }, eventState(r));
    } else if (r.role === "follower" && r.leader !== null) {
      r.config.onEvent?.({ kind: "leader-forgotten", leader: r.leader }, eventState(r));
      r.leader = null;
    }
    checkInvariants(r);
  }

  deferredThrough(): number | null {
    return deferredThrough(this.#r);
  }

  sendDeferred(): void {
    if (this.#r.role === "leader") sendDeferred(this.#r);
    checkInvariants(this.#r);
  }

  hasReady(): boolean {
    if (!this.#isLastReadyAdvanced || this.#pendingSaves.length >= SAVES_IN_FLIGHT_MAX)
      return false;
    const r = this.#r;
    return (
      r.messages.length > 0 ||
      r.messagesAfterAppend.length > 0 ||
      r.completedReads.length > 0 ||
      r.appendsDue ||
      (r.role === "leader" && r.reads.hasBatchedReads()) ||
      r.log.hasNextUnstable() ||
      r.log.hasCommitted(r.config.asyncStorageWrites) ||
      r.leader !== this.#leader ||
      r.role !== this.#role ||
      r.term !== this.#hardState.term ||
      r.vote !== this.#hardState.vote ||
      r.log.committed !== this.#hardState.commit
    );
  }

  ready(): Ready {
    const r = this.#r;
    assert(
      this.#isLastReadyAdvanced,
      "the last Ready was advanced before the next one is requested",
    );
    flushAppends(r);
    flushSelfAck(r);
    flushReads(r);
    const previous = this.#hardState;
    const hardState = this.#currentHardState();
    const changed = !sameHardState(hardState, previous);
    const snapshot = r.log.nextUnstableSnapshot();
    const entries = r.log.nextUnstable();
    const committed = r.log.takeCommitted(
      r.config.committedBytesPerReadyMax,
      r.config.asyncStorageWrites,
    );
    const mustSync =
      entries.length > 0 ||
      snapshot !== null ||
      hardState.term !== previous.term ||
      hardState.vote !== previous.vote;
    const needsAck =
      mustSync || r.messagesAfterAppend.length > 0 || (changed && r.log.hasUndurable());
    const toSelf = messagesToSelf(r);
    const ready: Ready = {
      leader: r.leader,
      role: r.role,
      hardState: changed ? hardState : null,
      entries,
      snapshot,
      messages: r.messages,
      messagesAfterAppend:
        toSelf.length === 0
          ? r.messagesAfterAppend
          : r.messagesAfterAppend.filter((message) => message.to !== r.id),
      toSelf,
      save: needsAck ? this.#storageAck() : null,
      mustSync,
      committed,
      reads: r.completedReads,
    };
    if (ready.save !== null || !r.config.asyncStorageWrites) {
      this.#pendingSaves.push({ token: ready.save, toSelf });
    }
    this.#applyThrough = committed.at(-1)?.index ?? 0;
    this.#isLastReadyAdvanced = r.config.asyncStorageWrites;
    this.#hardState = hardState;
    this.#leader = r.leader;
    this.#role = r.role;
    r.messages = [];
    r.messagesAfterAppend = [];
    r.completedReads = [];
    if (r.config.trace !== undefined) traceStep(r, "Ready");
    checkInvariants(r);
    return ready;
  }

  /**
   * Returns a token that covers all entries that are not durable yet, not only those in this Ready.
   * Acknowledgements of earlier saves are ignored after a term change, so this token must cover
   * them too.
   */
  #storageAck(): StorageAck {
    const { term, log } = this.#r;
    const hasUndurableEntries = log.lastIndex > log.durable;
    return {
      term,
      lastIndex: hasUndurableEntries ? log.lastIndex : null,
      lastTerm: hasUndurableEntries ? log.lastTerm : null,
      snapshotIndex: log.pendingSnapshot?.index ?? null,
    };
  }

  advance(): void {
    const r = this.#r;
    assert(
      !r.config.asyncStorageWrites,
      "asyncStorageWrites is disabled; otherwise use storageAcked() and applied()",
    );
    assert(!this.#isLastReadyAdvanced, "advance follows ready");
    this.#isLastReadyAdvanced = true;
    // Follow etcd's order: the membership, the self-addressed messages, the durable index, and then
    // the applied index.
    const lastIndex = this.#applyThrough;
    this.#applyMembership(lastIndex);
    const pendingSave = present(this.#pendingSaves.shift(), "the save of a Ready");
    this.#saveDone(pendingSave);
    this.#applyDone(lastIndex);
    checkInvariants(r);
  }

  storageAcked(token: StorageAck): void {
    const r = this.#r;
    assert(r.config.asyncStorageWrites, "asyncStorageWrites is enabled; otherwise use advance()");
    const pendingSave = present(this.#pendingSaves.shift(), "a save in flight");
    assert(pendingSave.token === token, "saves are acknowledged in order, each once");
    this.#saveDone(pendingSave);
    checkInvariants(r);
  }

  #saveDone({ token, toSelf }: PendingSave): void {
    const r = this.#r;
    // Deliver the self-addressed messages now that the save is durable. Those from old terms are
    // ignored as usual.
    for (const message of toSelf) step(this.#r, message);
    if (token === null) return;
    // After a term change, the entry may have been replaced and restored, so this save does not
    // prove that it is durable.
    if (token.lastIndex !== null && token.lastTerm !== null) {
      if (token.term !== r.term) {
        r.config.onEvent?.({ kind: "save-of-earlier-term", savedTerm: token.term }, eventState(r));
      } else {
        if (r.config.onEvent !== undefined) emitIfSaveIsStale(r, token.lastIndex, token.lastTerm);
        r.log.durableThrough(token.lastIndex, token.lastTerm);
      }
    }
    // A snapshot contains only committed entries, so it is valid in any term.
    if (token.snapshotIndex !== null) r.log.installed(token.snapshotIndex);
  }

  applied(index: number): void {
    const r = this.#r;
    assert(r.config.asyncStorageWrites, "asyncStorageWrites is enabled; otherwise use advance()");
    assert(Number.isSafeInteger(index), "an index is a safe integer");
    assert(index <= r.log.applying, "only entries returned in a Ready are applied");
    this.#applyMembership(index);
    this.#applyDone(index);
    checkInvariants(r);
  }

  #applyMembership(lastIndex: number): void {
    const r = this.#r;
    // A snapshot that arrived in the meantime covers these entries and has a newer membership.
    if (r.log.pendingSnapshot !== null) return;
    for (let index = r.log.applied + 1; index <= lastIndex; index += 1) {
      const entry = r.log.index(index);
      if (entry?.kind === "membership") applyConfChange(r, entry);
    }
  }

  #applyDone(lastIndex: number): void {
    const r = this.#r;
    if (lastIndex <= r.log.applied || r.log.pendingSnapshot !== null) return;
    let bytes = 0;
    for (let index = r.log.applied + 1; index <= lastIndex; index += 1) {
      bytes += r.log.index(index)?.data.length ?? 0;
    }
    r.log.appliedThrough(lastIndex, r.config.committedBytesPerReadyMax);
    r.uncommittedBytes = Math.max(0, r.uncommittedBytes - bytes);
    leaveJointWhenDue(r);
  }

  #currentHardState(): HardState {
    const r = this.#r;
    return { term: r.term, vote: r.vote, commit: r.log.committed };
  }

  status(): RaftStatus {
    const r = this.#r;
    return {
      id: r.id,
      role: r.role,
      term: r.term,
      leader: r.leader,
      commit: r.log.committed,
      applied: r.log.applied,
      lastIndex: r.log.lastIndex,
      firstIndex: r.log.firstIndex,
      membership: r.membership,
      transferee: r.transferee,
      progress: r.role !== "leader" ? [] : [...r.peers.values()].map(toPeerProgress),
    };
  }
}

/** Emits an event if the saved entry is already durable or has been replaced since. */
function emitIfSaveIsStale(r: RaftState, index: number, savedTerm: number): void {
  const isUndurable = index > r.log.durable && index <= r.log.lastIndex;
  const ownTerm = isUndurable ? r.log.term(index) : null;
  if (ownTerm === savedTerm) return;
  r.config.onEvent?.({ kind: "save-outlived", index, savedTerm, ownTerm }, eventState(r));
}

const NO_MESSAGES: readonly Message[] = [];

function messagesToSelf(r: RaftState): readonly Message[] {
  if (r.messagesAfterAppend.length === 0) return NO_MESSAGES;
  return r.messagesAfterAppend.filter((message) => message.to === r.id);
}

function sameHardState(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit;
}
