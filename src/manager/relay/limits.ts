/** Limits and timeouts of the session relay. */

/** Each end of a relay connection sends a batch at least this often. */
export const keepaliveMs = 250;
/** The same interval while Raft messages show that the other manager is alive. */
export const quietKeepaliveMs = 1_000;
/** The same interval while, in addition, the connection carries no session. */
export const unusedKeepaliveMs = 5_000;
/** From this timeout multiplier on, a connection counts as lossy and keeps the shorter interval. */
export const lossyMultiplierMin = 2;
/**
 * A relay connection that is silent for this long is closed. The time is scaled by the swarm's size
 * and the timeout multiplier.
 */
export const relaySilenceMs = 4_000;
/**
 * A manager stops answering heartbeats after this long without contact to the leader (or, on the
 * leader, to any follower), so that its nodes look for another manager.
 */
export const unresponsiveMs = 1_000;
/**
 * How long a manager without a route to the leader keeps its nodes' connections. It is longer than
 * an election.
 */
export const routeWaitMs = 3_000;
/** The minimum time between two connection attempts to the same leader. */
export const redialMs = 200;
/**
 * Maximum number of sessions that one manager asks the leader to open concurrently, so that a new
 * leader still has time for Raft.
 */
export const openingSessionsMax = 16;
/** Longer messages are split, so that they do not delay other nodes' messages. */
export const chunkBytesMax: number = 32 * 1024;
/** The size that is counted for each frame in addition to its payload. */
export const frameOverheadBytes = 64;
/** Maximum number of bytes that are sent but not yet acknowledged. */
export const windowBytes: number = 1024 * 1024;
/**
 * @limit Connections: Session messages that wait between a follower and the leader, in bytes. The
 * session with the longest queue is closed.
 */
export const queuedBytesMax: number = 128 * 1024 * 1024;
