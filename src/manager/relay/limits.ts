/** Limits of the session relay, each with its unit. */

/** Each end of a relay connection sends a batch at least this often. */
export const keepaliveMs = 250;
/** A relay connection that is silent for this long is closed. The time is scaled by the swarm's size and by patience. */
export const relaySilenceMs = 4_000;
/** A manager that has not heard the leader (or, as the leader, any follower) for this long stops answering heartbeats, so that its nodes look for another manager. */
export const unresponsiveMs = 1_000;
/** How long a manager without a route to the leader keeps its nodes' connections: longer than an election. */
export const routeWaitMs = 3_000;
/** Least time between two dials to the same leader. */
export const redialMs = 200;
/** Sessions that one manager has asked the leader to open at a time, so that a new leader has time for Raft between them. */
export const openingSessionsMax = 16;
/** Longer messages are split, so that they do not delay other nodes' messages. */
export const chunkBytesMax: number = 32 * 1024;
/** Size that each frame counts for besides its payload. */
export const frameOverheadBytes = 64;
/** Bytes that may be sent and not yet acknowledged. */
export const windowBytes: number = 1024 * 1024;
/** Bytes that may wait for the window, in all streams together. Above it the stream with the longest queue is closed. */
export const queuedBytesMax: number = 128 * 1024 * 1024;
