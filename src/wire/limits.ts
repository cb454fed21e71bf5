/** Limits and timeouts for the communication between Shoal's processes. */

/** Maximum size of a WebSocket message in a session. */
export const messageBytesMax: number = 256 * 1024 * 1024;
/**
 * @limit Connections: Session messages that wait for one node, in bytes. The node's connection is
 * closed.
 */
export const channelBufferedBytesMax: number = 64 * 1024 * 1024;
/** Maximum body size of a join or renew request. */
export const joinBodyBytesMax: number = 64 * 1024;
/** Timeout for opening a connection to another node. */
export const connectTimeoutMs = 3_000;
/** Total timeout for a join, renew or CA request. */
export const requestTimeoutMs = 10_000;
/** Interval between keepalives in a log stream between nodes. */
export const pingIntervalMs = 1_000;
/**
 * Initial backoff before a lost Raft connection is reopened. It doubles up to the maximum, and is
 * reset by a connection that lasts that long.
 */
export const raftRedialMsMin = 50;
export const raftRedialMsMax = 1_000;
/**
 * The oldest and newest supported versions of the Raft wire protocol. Two managers use the newest
 * version that both support.
 */
export const raftVersionMin = 2;
export const raftVersionMax = 2;
/** Timeout for the handshake between two managers on an open connection. */
export const raftHandshakeMsMax = 3_000;
/**
 * How long a Raft connection stays open after its peer is removed from the cluster, so that the
 * last messages reach it.
 */
export const raftLingerMsMax = 10_000;
/**
 * Maximum number of open connections from other managers. It allows more than two per member of the
 * largest cluster.
 */
export const raftConnectionsMax = 128;
/**
 * Maximum frame size between managers, which fits the largest entry and its headers. A larger frame
 * closes the connection.
 */
export const raftFrameBytesMax: number = 16 * 1024 * 1024;
/** Maximum number of messages in one frame. Larger batches are split. */
export const raftFrameMessagesMax = 8_192;
/**
 * Maximum number of entries in one append or proposal. It equals an 8 MiB append of empty entries.
 */
export const raftEntriesMax: number = 256 * 1024;
/**
 * When a socket has buffered more than this, appends and proposals are queued, so that they do not
 * delay votes and heartbeats.
 */
export const raftSocketBytesMax: number = 512 * 1024;
/**
 * Maximum size of the queued appends and proposals for one peer. Further ones are dropped, and Raft
 * resends them.
 */
export const raftQueueBytesMax: number = 16 * 1024 * 1024;
/**
 * When a socket has buffered more than this, the peer is not reading, and even votes, heartbeats
 * and replies are dropped. It leaves room for one frame of the maximum size.
 */
export const raftSocketControlBytesMax: number = raftSocketBytesMax + raftFrameBytesMax;
/**
 * A Raft connection sends a ping after receiving nothing for this long. A leader's heartbeats make
 * this rare.
 */
export const raftPingMs = 500;
/**
 * The number of silent `raftPingMs` intervals after which a connection is considered dead. This is
 * 1.5 to 2 s, the second half of the election timeout. A local stall counts as only one interval.
 */
export const raftSilentPingsMax = 3;
/**
 * The number of snapshot rows encoded in one event loop iteration, so that heartbeats are not
 * delayed.
 */
export const snapshotRowsPerSliceMax = 250;
/** The same for packed tasks, which are quicker to encode. */
export const packedTasksPerBatch = 500;
/** Up to this size, the tasks of a snapshot keep the plain form that every release can read. */
export const plainTasksBytesMax: number = 2 * 1024 * 1024;
/** Maximum size of one snapshot chunk. */
export const raftSnapshotChunkBytesMax: number = 256 * 1024;
/**
 * The bounds of the window of unacknowledged snapshot bytes. The window adapts to how quickly the
 * peer acknowledges.
 */
export const raftSnapshotWindowBytesMin: number = 32 * 1024;
export const raftSnapshotWindowBytesMax: number = 4 * 1024 * 1024;
/**
 * The target latency of acknowledgements. A slower one halves the window, so a snapshot delays
 * heartbeats by about this long.
 */
export const raftSnapshotAckMsGoal = 50;
/**
 * @limit Services and the swarm: Snapshot that a manager sends to another, in bytes. The leader
 * logs an error, and the other manager stays behind. Earlier releases accept 512 MiB.
 *
 * A manager of an earlier release may run on Node.js 20, whose buffers hold at most 4 GiB.
 */
export const raftSnapshotBytesMax: number = 4_000 * 1024 * 1024;
/**
 * A snapshot transfer fails if it makes no progress for this long, whether or not the peer is
 * connected.
 */
export const raftSnapshotStallMsMax = 10_000;
/** How long a partial snapshot is kept, so that the sender can resume it. */
export const raftSnapshotPartMsMax = 60_000;
/** How long a connection stays open for the next request of the metrics history. */
export const historyIdleMs = 90_000;
