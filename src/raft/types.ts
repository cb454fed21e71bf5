/** The types that the Raft core exchanges with its driver and its peers. */

/** A random ID that is never reused. A wiped or demoted manager rejoins with a new one. */
export type PeerId = string;
export type Role = "follower" | "precandidate" | "candidate" | "leader";
/**
 * When a peer campaigns. With "late", it waits until the election timeouts of all other peers have
 * passed, so that it wins only if none of them can.
 */
export type CampaignPolicy = "normal" | "late" | "never";

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: "normal" | "membership" | "empty";
  /**
   * The payload. It is an encoded MembershipChange for `membership` (raft/membership.ts), and has
   * no bytes for `empty`.
   */
  readonly data: Uint8Array;
}
/** The state that a peer keeps across restarts besides the log (etcd's HardState). */
export interface HardState {
  readonly term: number;
  readonly vote: PeerId | null;
  readonly commit: number;
}
/**
 * The voters and learners. If `outgoing` is not empty, the configuration is joint and both
 * majorities must agree (Raft thesis 4.3).
 */
export interface Membership {
  readonly voters: readonly PeerId[];
  readonly outgoing: readonly PeerId[];
  readonly learners: readonly PeerId[];
  /** Voters that become learners when the joint membership is left. */
  readonly learnersNext: readonly PeerId[];
  readonly autoLeave: boolean;
}
/** A membership change. Several changes at once, or a joint transition, use joint consensus. */
export interface MembershipChange {
  readonly changes: readonly {
    readonly kind: "add-voter" | "add-learner" | "remove";
    readonly id: PeerId;
  }[];
  readonly transition: "auto" | "joint-implicit" | "joint-explicit";
}
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  readonly data: Uint8Array;
}

interface Envelope {
  readonly from: PeerId;
  readonly to: PeerId;
  readonly term: number;
}
export type Message = Envelope &
  (
    | {
        readonly kind: "append";
        readonly prevIndex: number;
        readonly prevTerm: number;
        readonly entries: readonly Entry[];
        readonly commit: number;
      }
    | {
        readonly kind: "append-reply";
        /**
         * The last matching index if the append was accepted, or its prevIndex if it was rejected.
         */
        readonly index: number;
        readonly rejected: boolean;
        readonly hintIndex: number;
        readonly hintTerm: number;
      }
    /** The core neither sets nor reads `writeMode` and `diskState` (see manager/raft-disk). */
    | {
        readonly kind: "heartbeat";
        readonly commit: number;
        readonly readId: number | null;
        readonly writeMode?: number;
      }
    | {
        readonly kind: "heartbeat-reply";
        readonly readId: number | null;
        readonly diskState?: number;
      }
    | {
        readonly kind: "vote" | "prevote";
        readonly lastIndex: number;
        readonly lastTerm: number;
        readonly transfer: boolean;
      }
    | {
        readonly kind: "vote-reply" | "prevote-reply";
        readonly granted: boolean;
        /**
         * A committed entry, included in a rejection. A candidate that has this entry can commit
         * it, and may thereby learn that the sender was removed.
         */
        readonly committed?: { readonly index: number; readonly term: number };
      }
    | { readonly kind: "snapshot"; readonly snapshot: Snapshot }
    | { readonly kind: "timeout-now" }
    /**
     * A proposal that a follower forwards to the leader. It is forwarded only once, and the
     * proposer must retry.
     */
    | {
        readonly kind: "propose";
        readonly entries: readonly { readonly kind: Entry["kind"]; readonly data: Uint8Array }[];
      }
    | { readonly kind: "read-index"; readonly readId: number }
    | { readonly kind: "read-index-reply"; readonly readId: number; readonly index: number }
  );

/**
 * The token that the driver passes to RaftCore.storageAcked() once a save is durable. It identifies
 * the last saved entry, so that a late acknowledgement cannot mark overwritten entries as durable
 * (the append ABA race, see etcd-io/raft testdata/async_storage_writes_append_aba_race.txt).
 */
export interface StorageAck {
  /** The core's term when the save was requested. */
  readonly term: number;
  readonly lastIndex: number | null;
  readonly lastTerm: number | null;
  readonly snapshotIndex: number | null;
}
/** The work that the core asks its driver to do: persist state, send messages and apply entries. */
export interface Ready {
  readonly leader: PeerId | null;
  readonly role: Role;
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
  /** Messages that can be sent immediately, before this Ready is durable (Raft thesis 10.2.1). */
  readonly messages: readonly Message[];
  /** Messages that may be sent only after this Ready's save and all earlier saves are durable. */
  readonly messagesAfterAppend: readonly Message[];
  /**
   * The core's self-addressed messages. They are exposed only for tracing, because storageAcked()
   * and advance() deliver them.
   */
  readonly toSelf: readonly Message[];
  /**
   * The token for storageAcked(), with async storage writes. Null if nothing depends on this save,
   * because it is empty or changes only the commit index of a fully durable log.
   */
  readonly save: StorageAck | null;
  /**
   * Whether the save must be synced. It is false if only the commit index changed, which a peer
   * learns again after a restart. Such a save may be written lazily or with the next one.
   */
  readonly mustSync: boolean;
  /**
   * The entries to apply, in order and exactly once. They are durable on a quorum and, with async
   * storage writes, also locally.
   */
  readonly committed: readonly Entry[];
  readonly reads: readonly { readonly readId: number; readonly index: number }[];
}

export type ProposeResult =
  | { readonly ok: true; readonly index: number; readonly term: number }
  /**
   * The proposal was forwarded to the leader. Only the applied entries show whether it was
   * committed.
   */
  | { readonly ok: true; readonly index: null; readonly term: null }
  | {
      readonly ok: false;
      readonly reason:
        | "no-leader"
        | "log-full"
        | "membership-pending"
        | "transferring"
        | "removed"
        | "invalid";
      readonly leader: PeerId | null;
    };
export interface RaftStatus {
  readonly id: PeerId;
  readonly role: Role;
  readonly term: number;
  readonly leader: PeerId | null;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly firstIndex: number;
  readonly membership: Membership;
  readonly transferee: PeerId | null;
  /** The progress of each peer. It is empty unless this peer is the leader. */
  readonly progress: readonly {
    readonly id: PeerId;
    readonly state: "probe" | "replicate" | "snapshot";
    readonly match: number;
    readonly next: number;
    /** True if the peer has responded since the last quorum check, so false for a moment after each. */
    readonly active: boolean;
    /** True if the peer has responded neither since that check nor in the period before it. */
    readonly silent: boolean;
    readonly learner: boolean;
    /** True if only heartbeats are sent until the peer responds. */
    readonly paused: boolean;
    /** The index of the snapshot in flight, or 0. */
    readonly pendingSnapshot: number;
    /**
     * The number of unacknowledged appends, and whether that number or their size has reached the
     * limit.
     */
    readonly inflight: number;
    readonly inflightFull: boolean;
  }[];
}
/**
 * The Raft state machine. It uses no promises, timers or I/O, so the same sequence of inputs
 * produces the same Readys.
 */
export interface RaftCore {
  /** Advances time by `count` ticks, or by one. For a leader's heartbeats, each call counts once. */
  tick(count?: number): void;
  /**
   * A tick that drives a leader's heartbeats but does not count toward the election timeout. Do not
   * use it with lease reads.
   */
  tickHeartbeat(): void;
  step(message: Message): void;
  /** Starts an election now (pre-vote first). */
  campaign(): void;
  setCampaignPolicy(policy: CampaignPolicy): void;
  propose(data: Uint8Array): ProposeResult;
  proposeMembership(change: MembershipChange): ProposeResult;
  /**
   * Requests a read index, which is returned in Ready.reads. Followers forward the request to the
   * leader. It may be dropped, so callers must retry.
   */
  readIndex(readId: number): void;
  transferLeadership(to: PeerId): void;
  /**
   * Reports that the connection to a peer has closed. A leader falls back to probing the peer. A
   * follower that lost its leader campaigns soon.
   */
  peerUnreachable(id: PeerId): void;
  /** Reports whether a snapshot from Ready.messages was delivered to `id`. */
  snapshotSent(id: PeerId, ok: boolean): void;
  /** Discards the entries before `keepFrom`, which must be applied and covered by `snapshot`. */
  compact(snapshot: Snapshot, keepFrom: number): void;
  hasReady(): boolean;
  ready(): Ready;
  /**
   * Reports that the last Ready is durable and applied. Without async storage writes, it must be
   * called before the next ready().
   */
  advance(): void;
  /**
   * Reports that this save and all earlier ones are durable, and that its snapshot, if any, is
   * installed in the state machine. With async storage writes, call it once for each token, in
   * order. Ready.messagesAfterAppend can then be sent.
   */
  storageAcked(token: StorageAck): void;
  /**
   * Reports that the committed entries through `index` are applied. Only used with async storage
   * writes.
   */
  applied(index: number): void;
  /**
   * Returns the leader's last index if entries are deferred for any peer (see deferEntriesMax), and
   * null otherwise.
   */
  deferredThrough(): number | null;
  /**
   * Sends the deferred entries. Call it a few milliseconds after deferredThrough() first returns an
   * index.
   */
  sendDeferred(): void;
  /**
   * Makes a follower forget its leader, so that it can grant pre-votes and votes (etcd's
   * ForgetLeader). It has no effect on a leader.
   */
  forgetLeader(): void;
  status(): RaftStatus;
}
/**
 * The persistent state from which a core starts. The core keeps the log since the snapshot in
 * memory.
 */
export interface SavedState {
  readonly hardState: HardState;
  readonly snapshot: Snapshot | null;
  readonly entries: readonly Entry[];
}

/**
 * Durable storage for Raft state. Only the driver calls it, never the core. It is implemented in
 * io/raft-log/raft-log.ts and in the simulator.
 */
export interface Storage {
  load(): Promise<SavedState>;
  /**
   * Performs one atomic, synced write. The entries replace any saved entries from the same index
   * onward. After a failed sync, all saves are rejected.
   */
  save(change: Pick<Ready, "hardState" | "entries" | "snapshot">): Promise<void>;
  /**
   * Tries to save synchronously, for when another peer is waiting and no other save is in flight.
   * Returns true if the change is durable. Returns false without saving if the write might be slow,
   * and the caller must then use save(). Throws if save() would reject.
   */
  saveNow?(change: Pick<Ready, "hardState" | "entries" | "snapshot">): boolean;
  /**
   * Saves `snapshot` durably and discards the entries before `keepFrom`. Does nothing if a newer
   * snapshot is already saved.
   */
  compact(snapshot: Snapshot, keepFrom: number): Promise<void>;
  close(): Promise<void>;
}
/**
 * A best-effort transport. Messages may be lost, duplicated or delayed. It never throws because of
 * an unreachable peer.
 */
export interface Transport {
  send(messages: readonly Message[]): void;
  onMessage(receive: (message: Message) => void): () => void;
  /** Registers a listener that is called when the connection to a peer closes. */
  onClosed(receive: (peer: PeerId) => void): () => void;
  /**
   * Registers a listener for the result of the latest snapshot sent to a peer: true if it was
   * delivered, or false if it was abandoned. It is called at most once per snapshot, and not for a
   * snapshot that a newer one replaced.
   */
  onSnapshotSent(receive: (peer: PeerId, ok: boolean) => void): () => void;
  /** Sets the `host:port` address of each peer. */
  setPeers(addresses: ReadonlyMap<PeerId, string>): void;
}
