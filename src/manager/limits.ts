/** Limits and timeouts of a manager. */

/**
 * The length of a Raft tick. With the tick counts below, a busy leader sends heartbeats every 100 ms,
 * and an election starts after 1 to 2 s of silence.
 */
export const tickMs = 100;
/**
 * The interval at which a manager counts its ticks, and a leader sends heartbeats, while there is a
 * leader and nothing is being saved. Earlier releases treat a gap of more than 300 ms as a delay.
 */
export const quietTickMs = 250;
/** After this much silence, a follower starts to probe its leader's host. */
export const leaderProbeAfterMs = 400;
/**
 * A follower gives up a leader after this much silence if its host answers no probe. It equals the
 * shortest election timeout, so probes never make an election come sooner than it otherwise could.
 */
export const leaderLostAfterMs = 1_000;
/** The other followers give up this much earlier than the one that campaigns first. */
export const leaderLostLeadMs = 40;
export const heartbeatTicks = 1;
export const electionTicks = 10;
/**
 * The timeout of a proposal, including the wait for a leader. After it, the caller gets an error
 * that the outcome is unknown.
 */
export const proposeTimeoutMs = 10_000;
/**
 * A proposal that has not been applied after this long is sent to the leader again. Its version
 * checks make a duplicate harmless.
 */
export const proposeResendMs = 1_000;
/** How long a linearizable read waits for a leader with a quorum. */
export const readTimeoutMs = 5_000;
export const readRetryMs = 300;
/** @limit Services and the swarm: Writes in progress on a manager. Status 503; try again. */
export const proposalsMax = 4_096;
/**
 * @limit Services and the swarm: Stored size of one change, in bytes. An updated service holds its
 * previous spec too.
 *
 * Maximum size of one log entry.
 */
export const entryBytesMax: number = 1_500_000;
/** A learner becomes a voter when its log is within this many entries of the leader's. */
export const learnerLagMax = 64;
/** The interval between comparisons of the Raft membership with the node rows. */
export const membershipCheckMs = 200;
/** The same interval while the membership matches the rows and the sessions have their route. */
export const settledMembershipCheckMs = 2_000;
/** The interval between checks of the free space on the log's disk. */
export const diskCheckMs = 1_000;
/** Maximum number of Raft log saves in flight. Further changes are batched into the next save. */
export const savesInFlightMax = 64;
/**
 * When this many bytes of entries and snapshots are being saved, a manager takes no new work from
 * its Raft core.
 */
export const savesBytesMax: number = 64 * 1024 * 1024;
/**
 * Maximum number and size of the entries applied in one event loop iteration, so that ticks and
 * heartbeats are not delayed.
 */
export const appliesPerTurnMax = 1_024;
export const appliesPerTurnBytesMax: number = 96 * 1024;
/**
 * The maximum time that a new commit index waits for an append with entries. Follower reads are not
 * delayed, because the heartbeat that confirms them also carries the index.
 */
export const commitNoticeMs = 5;
/**
 * Maximum number of new entries that are first sent only to a minimal quorum, while no others are
 * in flight (raft/quorum-first.ts).
 */
export const deferEntriesMax = 4;
/** The maximum time for which those entries are deferred for the other managers. */
export const deferAppendsMs = 20;
/**
 * Deferred entries are sent after this time if the minimal quorum has not committed them. It is
 * about ten times a typical commit.
 */
export const deferredCommitTimeoutMs = 2;
/** A snapshot from the leader that is larger than this is decoded in time slices. */
export const snapshotSyncDecodeBytesMax: number = 1024 * 1024;
/** A snapshot is also taken when the entries since the last one are larger than it and than this. */
export const snapshotLogBytesMin: number = 32 * 1024 * 1024;
/** After such a snapshot, the entries that are kept for slow followers have at most this size. */
export const keptLogBytesMax: number = 16 * 1024 * 1024;
