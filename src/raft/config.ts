/** The configuration of a Raft core. */
import type { Random } from "../lib/random.ts";
import type { EventState, RaftEvent } from "./events.ts";
import type { TraceEvent } from "./trace-events.ts";
import type { PeerId, RaftCore, SavedState } from "./types.ts";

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
export type CreateRaft = (config: RaftConfig, saved: SavedState) => RaftCore;
