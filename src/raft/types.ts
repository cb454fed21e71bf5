/** The nouns of consensus: what the core says to its driver and to its peers. Types only. */
import type { Random } from "../lib/random.ts";
import type { EventState, RaftEvent } from "./events.ts";
import type { TraceEvent } from "./trace-events.ts";

/** Random, never used twice: a wiped or demoted manager comes back under a new one. */
export type PeerId = string;
export type Role = "follower" | "precandidate" | "candidate" | "leader";

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: "normal" | "membership" | "empty";
  /** For `membership`: an encoded MembershipChange (raft/membership.ts); for `empty`: zero bytes. */
  readonly data: Uint8Array;
}
/** The state that a peer keeps across restarts besides the log (etcd's HardState). */
export interface HardState {
  readonly term: number;
  readonly vote: PeerId | null;
  readonly commit: number;
}
/** The voters and learners. Joint while `outgoing` is not empty: both halves must agree (Raft thesis 4.3). */
export interface Membership {
  readonly voters: readonly PeerId[];
  readonly outgoing: readonly PeerId[];
  readonly learners: readonly PeerId[];
  /** Voters that become learners when the joint membership is left. */
  readonly learnersNext: readonly PeerId[];
  readonly autoLeave: boolean;
}
/** One change of membership; more than one change, or `joint`, goes through joint consensus. */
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
        /** Accepted: last index that matches. Rejected: the prevIndex that was refused. */
        readonly index: number;
        readonly rejected: boolean;
        readonly hintIndex: number;
        readonly hintTerm: number;
      }
    | { readonly kind: "heartbeat"; readonly commit: number; readonly readId: number | null }
    | { readonly kind: "heartbeat-reply"; readonly readId: number | null }
    | {
        readonly kind: "vote" | "prevote";
        readonly lastIndex: number;
        readonly lastTerm: number;
        readonly transfer: boolean;
      }
    | {
        readonly kind: "vote-reply" | "prevote-reply";
        readonly granted: boolean;
        /** With a refusal: a committed entry. A candidate that has it may commit it, and so learn that the refuser was removed. */
        readonly committed?: { readonly index: number; readonly term: number };
      }
    | { readonly kind: "snapshot"; readonly snapshot: Snapshot }
    | { readonly kind: "timeout-now" }
    /** A follower hands a proposal to the leader (once; the proposer retries). */
    | {
        readonly kind: "propose";
        readonly entries: readonly { readonly kind: Entry["kind"]; readonly data: Uint8Array }[];
      }
    | { readonly kind: "read-index"; readonly readId: number }
    | { readonly kind: "read-index-reply"; readonly readId: number; readonly index: number }
  );

/**
 * The acknowledgement of a save, given to RaftCore.storageAcked() once it is durable. It names the last entry saved, so
 * that an acknowledgement which comes after that part of the log was overwritten marks nothing durable (append ABA,
 * etcd-io/raft testdata/async_storage_writes_append_aba_race.txt).
 */
export interface StorageAck {
  /** The term of this core when the save was drawn. */
  readonly term: number;
  readonly lastIndex: number | null;
  readonly lastTerm: number | null;
  readonly snapshotIndex: number | null;
}
/** Work the core asks its driver to do: persist, send, apply. */
export interface Ready {
  readonly leader: PeerId | null;
  readonly role: Role;
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
  /** May be sent at once, also before anything of this Ready is durable (Raft thesis 10.2.1). */
  readonly messages: readonly Message[];
  /** Promise something of this disk: sent only when this Ready's save, and every save before it, is durable. */
  readonly messagesAfterAppend: readonly Message[];
  /** Messages of this core to itself, due once the save is durable. For traces only: storageAcked() and advance() deliver them. */
  readonly toSelf: readonly Message[];
  /**
   * Null when nothing waits for this save: there is nothing to save, or only a commit index while all of the log is
   * durable. Otherwise handed to storageAcked(), with async storage writes.
   */
  readonly save: StorageAck | null;
  /**
   * Whether the save must be synced. False when only the commit index changes: it is learned again after a restart, so
   * it may be written lazily, or with the next save.
   */
  readonly mustSync: boolean;
  /** Applied in order, exactly once. Every one of them is durable on a quorum; with async storage writes also here. */
  readonly committed: readonly Entry[];
  readonly reads: readonly { readonly readId: number; readonly index: number }[];
}

export type ProposeResult =
  | { readonly ok: true; readonly index: number; readonly term: number }
  /** Handed to the leader; whether it commits shows only in what is applied. */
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
  /** Leader only, else empty. */
  readonly progress: readonly {
    readonly id: PeerId;
    readonly state: "probe" | "replicate" | "snapshot";
    readonly match: number;
    readonly next: number;
    /** Heard from within the last election timeout. */
    readonly active: boolean;
    readonly learner: boolean;
    /** Nothing but heartbeats goes out until something is answered. */
    readonly paused: boolean;
    /** Index of the snapshot under way; 0 when there is none. */
    readonly pendingSnapshot: number;
    /** Appends sent and not yet acknowledged, and whether no more may be under way. */
    readonly inflight: number;
    readonly inflightFull: boolean;
  }[];
}
/** Pure: no promise, no timer, no I/O. The same inputs in the same order give the same Ready. */
export interface RaftCore {
  tick(): void;
  /** A tick that does not count towards the election timeout: only a leader's heartbeats go on. Not for lease reads. */
  tickHeartbeat(): void;
  step(message: Message): void;
  /** Starts an election now (pre-vote first). */
  campaign(): void;
  propose(data: Uint8Array): ProposeResult;
  proposeMembership(change: MembershipChange): ProposeResult;
  /** Answers in Ready.reads once every entry committed when asked is known; forwarded by followers. May be dropped: ask again. */
  readIndex(readId: number): void;
  transferLeadership(to: PeerId): void;
  /** The transport saw this peer's connection close: drop to probing, and if it led, pre-vote soon. */
  peerUnreachable(id: PeerId): void;
  /** How a snapshot that Ready.messages carried to `id` ended. */
  snapshotSent(id: PeerId, ok: boolean): void;
  /** Forget the log through `index`, which is applied and covered by `snapshot`. */
  compact(snapshot: Snapshot, keepFrom: number): void;
  hasReady(): boolean;
  ready(): Ready;
  /** Without async storage writes: everything in the last Ready is durable and applied; only then the next one is drawn. */
  advance(): void;
  /**
   * With async storage writes: this save, and every one before it, is durable; its snapshot, if any, is installed in the
   * state machine too. Called once a token, in order. Messages of Ready.messagesAfterAppend may go from now on.
   */
  storageAcked(token: StorageAck): void;
  /** With async storage writes: entries of Ready.committed through `index` are applied. */
  applied(index: number): void;
  /** Leader: its last entry while some peers wait for entries (deferEntriesMax); else null. */
  deferredThrough(): number | null;
  /** Sends the deferred entries. To be called some milliseconds after deferredThrough() was first not null. */
  sendDeferred(): void;
  /** A follower gives up its leader, so that it grants others its pre-vote and vote (etcd ForgetLeader). No-op on a leader. */
  forgetLeader(): void;
  status(): RaftStatus;
}
/** The clock of lease reads: monotonic, and running on while the process is stopped. */
export interface LeaseClock {
  /** Milliseconds since any fixed moment. */
  now(): number;
  /** The shortest time between two calls of tick() on any peer, in milliseconds. */
  readonly tickMs: number;
}
export interface RaftConfig {
  /** Name of this peer, 1 to 64 characters, unique for ever: a wiped peer that came back under its old name could vote twice. */
  readonly id: PeerId;
  /**
   * Election timeout in ticks: a follower that hears no leader for so long, and for up to twice as long at random, stands
   * for election. Smaller: a lost leader is replaced sooner, but a slow network or disk costs good ones their lead. Ten
   * times heartbeatTicks is usual.
   */
  readonly electionTicks: number;
  /** Ticks between two heartbeats of a leader; below electionTicks, or followers would lose it between two heartbeats. */
  readonly heartbeatTicks: number;
  /**
   * Most bytes of entries in one append; a single larger entry still goes alone. Smaller: a lagging peer needs more round
   * trips. Larger: one message keeps the connection busy for longer, and heartbeats wait behind it.
   */
  readonly appendBytesMax: number;
  /** Most appends under way to one peer in state "replicate". Smaller: throughput falls on connections with a long round trip. */
  readonly inflightMessagesMax: number;
  /** Most bytes of entries under way to one peer; at least appendBytesMax. It bounds the memory that a slow peer costs its leader. */
  readonly inflightBytesMax: number;
  /** Most payload bytes proposed and not yet applied on a leader; beyond it proposals fail with "log-full", so that memory is bounded while no quorum answers. */
  readonly uncommittedBytesMax: number;
  /** Most bytes of committed entries given out and not yet applied; at least one entry always goes. It bounds how long one application takes. */
  readonly committedBytesPerReadyMax: number;
  /**
   * True: several Readys may be under way; each save is acknowledged by storageAcked(), each application by applied().
   * False: one at a time, acknowledged by advance().
   */
  readonly asyncStorageWrites: boolean;
  /**
   * True: a candidate asks for votes while its own term, vote and log are still being saved, as etcd does. Not safe when
   * a reply may outlive a restart of the candidate: a vote granted to a log end that the crash took back would then count
   * for the shorter log. False: requests wait in Ready.messagesAfterAppend.
   */
  readonly voteRequestsAtOnce: boolean;
  /**
   * True: each proposal and each commit is sent to every member at once, as etcd does. False: when the next Ready is
   * drawn, in one message for all that came since.
   */
  readonly appendsAtOnce: boolean;
  /**
   * Most new entries that go to a minimal quorum first, when all before them are committed; the others get them when
   * sendDeferred() is called, or with the next tick. It saves work on the other peers. 0: to all at once, as in etcd.
   */
  readonly deferEntriesMax: number;
  /** A peer asks whether it would win before it stands for election, so that one that was cut off does not disturb a live leader (thesis 9.6). */
  readonly preVote: boolean;
  /** A leader that hears no quorum for an election timeout steps down, and a follower that hears its leader ignores votes. */
  readonly checkQuorum: boolean;
  /** A leader that is no voter any more follows from then on. False: it leads until another peer is elected, as in etcd. */
  readonly stepDownOnRemoval: boolean;
  /** A follower refuses proposals instead of forwarding them to its leader. */
  readonly disableProposalForwarding: boolean;
  /** A leader accepts changes of membership that its rules refuse. For tests of those rules only: not safe. */
  readonly disableMembershipValidation: boolean;
  /**
   * "told": a leader's proposeMembership() says why it refuses, appends nothing, and waits for a commit in its own term.
   * "empty-entry": an empty entry stands in for what is refused, and the pending index alone guards the term, as in etcd.
   */
  readonly refusedMembership: "told" | "empty-entry";
  /** A refused vote names a committed entry, which the candidate may then commit (see Message). False: as in etcd. */
  readonly refusalsTellCommitted: boolean;
  /**
   * Confirmation of reads. "quorum": a round of heartbeats. "lease": none while a lease lasts, see raft/lease.ts for
   * what that asks of clocks; otherwise a round. "lease" needs checkQuorum and leaseClock on every peer of the cluster.
   */
  readonly readMode: "quorum" | "lease";
  /** Ticks by which a lease is shorter than the election timeout: one for the phase of ticks, the rest for clock rates. */
  readonly leaseMarginTicks: number;
  /** Clock of leases; needed with readMode "lease" only. */
  readonly leaseClock?: LeaseClock;
  /** Called with each decision, for an operator's log. Costs nothing when absent. */
  readonly onEvent?: (event: RaftEvent, at: EventState) => void;
  /** Called with each step, for a checker outside. Costs nothing when absent. */
  readonly trace?: (event: TraceEvent) => void;
  /** Source of the random part of election timeouts. Peers must draw different values, or votes split again and again. */
  readonly random: Random;
}
/** All the core needs of the past; the log since the snapshot is held in memory by the core. */
export interface SavedState {
  readonly hardState: HardState;
  readonly snapshot: Snapshot | null;
  readonly entries: readonly Entry[];
}
export type CreateRaft = (config: RaftConfig, saved: SavedState) => RaftCore;

/** Durability only. The core never calls it; the driver does. Implementations: io/raft-log/raft-log.ts, sim/disk.ts. */
export interface Storage {
  load(): Promise<SavedState>;
  /** One atomic, synced write. Entries replace any saved entries from the same index on. Rejects once and for ever when a sync failed. */
  save(change: Pick<Ready, "hardState" | "entries" | "snapshot">): Promise<void>;
  /**
   * For a save that another peer waits for, while no other one is under way: true when it is durable on return. False:
   * nothing was done, because it would take long or cannot be known not to; save() does it. Throws when save() would reject.
   */
  saveNow?(change: Pick<Ready, "hardState" | "entries" | "snapshot">): boolean;
  /** Makes `snapshot` durable and forgets entries before `keepFrom`. Changes nothing where a newer snapshot is saved. */
  compact(snapshot: Snapshot, keepFrom: number): Promise<void>;
  close(): Promise<void>;
}
/** Best effort: messages may be lost, doubled, late. Never throws on a dead peer. */
export interface Transport {
  send(messages: readonly Message[]): void;
  onMessage(receive: (message: Message) => void): () => void;
  /** Told when a peer's connection is seen to close. */
  onClosed(receive: (peer: PeerId) => void): () => void;
  /**
   * Told how the last snapshot given to send() for a peer ended: true when the peer has all of it, false when it was
   * given up. At most once a snapshot; one that a newer snapshot replaced is not told of.
   */
  onSnapshotSent(receive: (peer: PeerId, ok: boolean) => void): () => void;
  /** Where peers are reached: `host:port`. */
  setPeers(addresses: ReadonlyMap<PeerId, string>): void;
}
