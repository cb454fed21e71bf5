/**
 * The leader's view of one peer: how far its log matches, and how much may be sent before it
 * responds.
 */
import { assert } from "../lib/assert.ts";
import type { PeerProgress } from "./events.ts";
import type { PeerId, RaftStatus } from "./types.ts";

export type ProgressState = RaftStatus["progress"][number]["state"];

/**
 * Tracks the appends that were sent but not yet acknowledged, limited by count and by size.
 * Acknowledging an index also frees all earlier appends.
 */
export class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  #queue: { readonly index: number; readonly bytes: number }[] = [];
  #head = 0;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    assert(messagesMax > 0 && bytesMax > 0, "an inflight window lets at least one message through");
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#queue.length - this.#head;
  }

  isFull(): boolean {
    return this.count >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  /** Records that an append ending at `index` was sent. The window must not be full. */
  add(index: number, bytes: number): void {
    assert(!this.isFull(), "an append is sent only into an open window");
    const last = this.#queue.at(-1);
    assert(
      this.count === 0 || last === undefined || index > last.index,
      "appends are sent in index order",
    );
    this.#queue.push({ index, bytes });
    this.#bytes += bytes;
  }

  /** Frees all appends up to and including `index`. */
  freeThrough(index: number): void {
    for (;;) {
      const first = this.#queue[this.#head];
      if (first === undefined || first.index > index) break;
      this.#head += 1;
      this.#bytes -= first.bytes;
    }
    assert(this.#bytes >= 0, "no byte is freed twice");
    if (this.#head > 64 && this.#head * 2 > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#head);
      this.#head = 0;
    }
  }

  clear(): void {
    this.#queue = [];
    this.#head = 0;
    this.#bytes = 0;
  }
}

/**
 * A peer's replication progress, as in etcd-io/raft. The invariant is match < next. The states are:
 * - probe: the peer's log is unknown, so one append is sent at a time.
 * - replicate: appends are streamed without waiting for acknowledgements.
 * - snapshot: the peer needs a snapshot, and no entries are sent.
 */
export class Progress {
  readonly id: PeerId;
  readonly inflights: Inflights;
  state: ProgressState = "probe";
  match: number;
  next: number;
  learner: boolean;
  /** True if the peer has responded since the leader last checked its quorum. */
  active = false;
  /** The value of `active` at that check. */
  wasActive = false;
  /** If true, no appends are sent until the peer answers a heartbeat or an append. */
  appendFlowPaused = false;
  /** The index of the snapshot in flight, in the "snapshot" state. */
  pendingSnapshot = 0;
  /** The number of election timeouts since the snapshot was sent. */
  snapshotAgeInTimeouts = 0;
  /**
   * True if new entries are deferred for this peer (raft/quorum-first.ts). It receives only
   * heartbeats until they are sent.
   */
  deferred = false;
  /**
   * The index of the last entry that this peer proposed. The peer waits for that entry, so it is
   * not deferred.
   */
  lastProposedIndex = 0;
  /**
   * The last index that this peer acknowledged before it was committed. It is used to pick the
   * fastest peers for the minimal quorum.
   */
  lastAckBeforeCommit = 0;
  /** The highest commit index that has been sent to the peer. */
  sentCommit = 0;

  constructor(id: PeerId, match: number, next: number, learner: boolean, inflights: Inflights) {
    assert(match >= 0 && match < next, "match is below next");
    this.id = id;
    this.match = match;
    this.next = next;
    this.learner = learner;
    this.inflights = inflights;
  }

  becomeProbe(): void {
    // If a snapshot was delivered, continue after it instead of at the old match index.
    const from =
      this.state === "snapshot" ? Math.max(this.match, this.pendingSnapshot) : this.match;
    this.#enter("probe");
    this.next = from + 1;
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    assert(index > 0, "a snapshot has a positive index");
    this.#enter("snapshot");
    this.pendingSnapshot = index;
    this.next = Math.max(index, this.match) + 1;
    this.sentCommit = index;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.appendFlowPaused = false;
    this.deferred = false;
    this.pendingSnapshot = 0;
    this.snapshotAgeInTimeouts = 0;
    this.inflights.clear();
  }

  /** Returns whether only heartbeats may be sent. */
  isPaused(): boolean {
    return this.state === "snapshot" || this.appendFlowPaused || this.deferred;
  }

  /** Records that `count` entries with a total size of `bytes` were sent, starting at `next`. */
  recordSent(count: number, bytes: number): void {
    assert(this.state !== "snapshot", "no entries are sent to a peer that gets a snapshot");
    if (this.state === "replicate") {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      // An empty append can be sent even if the window is full, because losing it is harmless. Then
      // pause until the peer answers.
      this.appendFlowPaused = this.inflights.isFull();
    } else if (count > 0) {
      this.appendFlowPaused = true;
    }
  }

  sentCommitThrough(commit: number): void {
    this.sentCommit = commit;
  }

  /** Returns whether an empty append would let the peer advance its commit index. */
  canLearnCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /**
   * Records that the peer has all entries through `index`. Returns false if that was already known.
   */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.appendFlowPaused = false;
    assert(this.match < this.next, "match is below next");
    return true;
  }

  /**
   * Handles the rejection of an append whose previous index was `refused`. `hint` is the last index
   * at which the peer's log may match. Returns false for a stale rejection.
   */
  maybeDecrementTo(refused: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (refused <= this.match) return false;
      this.next = this.match + 1;
    } else {
      if (this.next - 1 !== refused) return false;
      this.next = Math.max(Math.min(refused, hint + 1), this.match + 1);
      this.appendFlowPaused = false;
    }
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    assert(this.match < this.next, "match is below next");
    return true;
  }
}

/** Returns a plain copy of a peer's progress, for events and the status. */
export function toPeerProgress(peer: Progress): PeerProgress {
  return {
    id: peer.id,
    state: peer.state,
    match: peer.match,
    next: peer.next,
    active: peer.active,
    silent: !peer.active && !peer.wasActive,
    learner: peer.learner,
    paused: peer.isPaused(),
    pendingSnapshot: peer.pendingSnapshot,
    inflight: peer.inflights.count,
    inflightFull: peer.inflights.isFull(),
  };
}
