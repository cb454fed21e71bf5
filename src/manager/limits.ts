/** Limits of a manager, each with its unit. */

/** One Raft tick. With the ticks below: heartbeats each 100 ms, an election after 1 to 2 s of silence. */
export const tickMs = 100;
export const heartbeatTicks = 1;
export const electionTicks = 10;
/** How long a proposal, or the wait for a leader before it, may take before its caller is told that the outcome is unknown. */
export const proposeTimeoutMs = 10_000;
/** A proposal that was not seen applied for so long is handed to the leader again; its versions make that harmless. */
export const proposeAgainMs = 1_000;
/** How long a linearizable read waits for a leader that a majority follows. */
export const readTimeoutMs = 5_000;
export const readAgainMs = 300;
/** Proposals of one manager that may be under way. */
export const proposalsMax = 4_096;
/** Bytes of one entry: several fit an append message. */
export const entryBytesMax: number = 1_500_000;
/** A learner whose log is within so many entries of the leader's becomes a voter. */
export const learnerLagMax = 64;
/** Least time between two comparisons of the Raft membership with the node rows. */
export const membershipLookMs = 200;
/** Least room on the log's disk for new work, in bytes; below it a manager refuses proposals and keeps what it has. */
export const diskReserveBytes: number = 32 * 1024 * 1024;
/** How often a manager looks whether its log's disk has that room. */
export const diskLookMs = 1_000;
/** Saves of the Raft log that may be under way at once; what comes meanwhile is gathered into one more. */
export const savesUnderWayMax = 64;
/** Bytes of entries and snapshots being saved, above which a manager takes no new work from its core. */
export const savesBytesMax: number = 64 * 1024 * 1024;
/** Entries, and bytes of them, applied in one turn of the event loop, so that ticks and heartbeats go on meanwhile. */
export const appliesPerTurnMax = 1_024;
export const appliesPerTurnBytesMax: number = 256 * 1024;
/** Longest time in ms that a new commit index waits for an append with entries. Reads of followers do not wait for it: the heartbeat that confirms them carries it too. */
export const commitNoticeMs = 5;
/** Most new entries that go to a minimal quorum first, while nothing else is under way (raft/quorum-first.ts). */
export const deferEntriesMax = 4;
/** Longest time that they are deferred for the other managers, in ms. */
export const deferAppendsMs = 20;
/** Sends deferred entries after this time, in ms, if the first quorum has not committed them. About ten times a usual commit. */
export const hedgeMs = 2;
/** A larger snapshot from the leader is decoded in slices. */
export const snapshotBytesAtOnceMax: number = 1024 * 1024;
