/** The configuration of a Raft core. */
import type { Random } from "../lib/random.ts";
import type { EventState, RaftEvent } from "./events.ts";
import type { TraceEvent } from "./trace-events.ts";
import type { PeerId, RaftCore, SavedState } from "./types.ts";

/**
 * The clock for lease reads. It must be monotonic and keep running while the process is suspended.
 */
export interface LeaseClock {
  /** Returns the milliseconds since an arbitrary fixed time. */
  now(): number;
  /** The shortest time between two calls of tick() on any peer, in milliseconds. */
  readonly tickMs: number;
}
export interface RaftConfig {
  /**
   * The ID of this peer, 1 to 64 characters. It must never be reused, because a wiped peer with its
   * old ID could vote twice.
   */
  readonly id: PeerId;
  /**
   * The election timeout in ticks. A follower starts an election after a random time between one
   * and two timeouts without contact from a leader. A smaller value replaces a failed leader
   * sooner, but a slow network or disk then causes unnecessary elections. A typical value is ten
   * times `heartbeatTicks`.
   */
  readonly electionTicks: number;
  /**
   * The number of ticks between a leader's heartbeats. It must be less than `electionTicks`, or
   * followers would time out between heartbeats.
   */
  readonly heartbeatTicks: number;
  /**
   * The maximum size of the entries in one append. A single larger entry is sent alone. With a
   * smaller value, a lagging peer needs more round trips. With a larger value, one message occupies
   * the connection for longer and delays heartbeats.
   */
  readonly appendBytesMax: number;
  /**
   * The maximum number of appends in flight to one peer in the "replicate" state. A small value
   * reduces throughput on high-latency connections.
   */
  readonly inflightMessagesMax: number;
  /**
   * The maximum size of the entries in flight to one peer. It must be at least `appendBytesMax`. It
   * limits the leader's memory use for a slow peer.
   */
  readonly inflightBytesMax: number;
  /**
   * The maximum size of the payloads that a leader has accepted but not yet applied. Further
   * proposals fail with "log-full", which limits memory use while no quorum is reachable.
   */
  readonly uncommittedBytesMax: number;
  /**
   * The maximum size of the committed entries that have been returned but not yet applied. At least
   * one entry is always returned. It limits the time to apply one batch.
   */
  readonly committedBytesPerReadyMax: number;
  /**
   * If true, several Readys can be in flight. The driver calls storageAcked() after each save and
   * applied() after applying entries. If false, the driver handles one Ready at a time and then
   * calls advance().
   */
  readonly asyncStorageWrites: boolean;
  /**
   * If true, a candidate requests votes while its term, vote and log are still being saved, as in
   * etcd. This is unsafe if a reply can arrive after the candidate restarts, because a vote granted
   * for entries lost in the crash would count for the shorter log. If false, the requests wait in
   * Ready.messagesAfterAppend.
   */
  readonly requestVotesBeforeSave: boolean;
  /**
   * If true, each proposal and commit is sent to every member immediately, as in etcd. If false,
   * they are batched into one message per member in the next Ready.
   */
  readonly sendAppendsImmediately: boolean;
  /**
   * The maximum number of new entries that are first sent only to a minimal quorum, provided that
   * all earlier entries are committed. The other peers receive them on sendDeferred() or the next
   * tick, which reduces their load. With 0, entries are sent to all peers immediately, as in etcd.
   */
  readonly deferEntriesMax: number;
  /**
   * If true, a peer checks whether it could win before it starts an election, so that a partitioned
   * peer does not disrupt a healthy leader (Raft thesis 9.6).
   */
  readonly preVote: boolean;
  /**
   * If true, a leader steps down after an election timeout without contact from a quorum, and a
   * follower with a live leader ignores vote requests.
   */
  readonly checkQuorum: boolean;
  /**
   * If true, a leader steps down when it is no longer a voter. If false, it leads until another
   * peer is elected, as in etcd.
   */
  readonly stepDownOnRemoval: boolean;
  /** If true, a follower rejects proposals instead of forwarding them to the leader. */
  readonly disableProposalForwarding: boolean;
  /**
   * If true, a leader accepts invalid membership changes. This is unsafe and only for tests of the
   * validation rules.
   */
  readonly disableMembershipValidation: boolean;
  /**
   * How a leader handles a membership change that it rejects.
   * - "told": proposeMembership() returns the reason and appends nothing. Changes are rejected
   *   until the leader has committed an entry in its term.
   * - "empty-entry": an empty entry replaces the change, and only the pending index is checked, as
   *   in etcd.
   */
  readonly refusedMembership: "told" | "empty-entry";
  /**
   * If true, a vote rejection includes a committed entry, which the candidate can then commit too
   * (see Message). etcd does not do this.
   */
  readonly rejectionsCarryCommit: boolean;
  /**
   * How reads are confirmed. "quorum" uses a round of heartbeats. "lease" skips that round while
   * the leader holds a lease (see raft/lease.ts for the clock requirements). "lease" requires
   * `checkQuorum` and `leaseClock` on every peer.
   */
  readonly readMode: "quorum" | "lease";
  /**
   * The number of ticks by which a lease is shorter than the election timeout. One tick covers the
   * offset between peers' ticks, and the rest covers clock drift.
   */
  readonly leaseMarginTicks: number;
  /** The clock for leases. It is required only if `readMode` is "lease". */
  readonly leaseClock?: LeaseClock;
  /** Called for each decision, for logging. There is no overhead if it is absent. */
  readonly onEvent?: (event: RaftEvent, at: EventState) => void;
  /** Called for each step, for an external trace checker. There is no overhead if it is absent. */
  readonly trace?: (event: TraceEvent) => void;
  /**
   * The source of election timeout jitter. Peers must get different values, or elections keep
   * ending in split votes.
   */
  readonly random: Random;
}
export type CreateRaft = (config: RaftConfig, saved: SavedState) => RaftCore;
