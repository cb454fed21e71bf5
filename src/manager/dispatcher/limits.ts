/** Limits and timeouts of the dispatcher. */

/**
 * The maximum heartbeat interval in a small cluster. A longer configured period only extends the
 * time until a node is down.
 */
export const heartbeatMsMax = 1_000;
/**
 * The heartbeat scale grows by one step for each of this many nodes, because one leader answers all
 * heartbeats.
 */
export const nodesPerScaleStep = 100;
/** The maximum heartbeat scale, which results in Docker's period of 5 s. */
export const heartbeatScaleMax = 5;
/** The minimum heartbeat interval. A shorter one would flood the leader with heartbeats. */
export const heartbeatMsMin = 100;
/**
 * The jitter of the heartbeat interval in each direction, so that nodes do not send heartbeats at
 * the same time.
 */
export const heartbeatJitter = 0.1;
/** Up to this many nodes get no jitter, because heartbeats that arrive together cost less CPU. */
export const alignedNodesMax = 16;
/** A node is down after it has been silent for this many of the cluster's heartbeat periods. */
export const missedHeartbeatsMax = 3;
/**
 * How long a node whose session closed has to reconnect before it is marked down, for example
 * during a daemon restart.
 */
export const reconnectGraceMs = 3_000;
/**
 * In a small swarm, a node whose heartbeat is this late becomes a suspect. The delay exceeds one
 * TCP retransmission.
 */
export const suspectAfterMs = 300;
/**
 * A suspect that lost its session remains a suspect for this long, so that no clients are routed to
 * its tasks before the node is marked down.
 */
export const suspectLingerMs = 1_000;
/**
 * Each step of the timeout multiplier above 1 adds this much to the time that a node may be silent
 * or absent.
 */
export const multiplierStepMs = 3_000;
/** A node that recovers from a second silence within this time is considered flapping. */
export const flappingWindowMs = 60_000;
/** For `flappingDampingMs`, a flapping node may be silent for up to `flappingSilenceMs`. */
export const flappingDampingMs = 30_000;
export const flappingSilenceMs = 15_000;
/** How long a new leader waits for nodes to find it before it marks them down. */
export const leaderGraceMs = 6_000;
/** How long a new connection may take to send its hello. */
export const helloTimeoutMs = 5_000;
/**
 * How long to wait for a message on an existing session when another process claims the same node.
 * It exceeds the heartbeat interval.
 */
export const duplicateCheckMs = 1_500;
/**
 * The batching window for assignment changes. Changes within this time of the first change are sent
 * together.
 */
export const assignWindowMs = 1;
/**
 * A change to a network is sent to this many nodes at a time, because the leader reads all tasks of
 * each of them.
 */
export const queuedSessionsPerFlushMax = 100;
/**
 * The changes to their own tasks are sent to nodes with this many tasks at a time, for the same
 * reason. Each node counts as `tasksPerSession` more, for its message.
 */
export const comparedTasksPerFlushMax = 4_000;
export const tasksPerSession = 20;
/** A change to the managers or to the swarm's settings is sent to this many nodes at a time. */
export const membershipsPerFlushMax = 200;
/** The maximum delay of a task's stop while unresponsive nodes may still route clients to it. */
export const leavingMsMax = 2_000;
/**
 * The batching window for task statuses and node states. Writes within this time of the first write
 * are proposed together.
 */
export const writeWindowMs = 4;
/** After this long without a proposal, the next write skips the batching window. */
export const writeIdleMs = 50;
/** Maximum number of rows in one proposal. */
export const writesPerProposalMax = 1_000;
/** The row of a node counts as one more row for this many of its tasks. */
export const tasksPerWrite = 4;
/**
 * Maximum number of the dispatcher's proposals in flight. More would only conflict with each other.
 */
export const writesInFlightMax = 2;
/** The delay before a failed proposal is retried. */
export const writeRetryMs = 200;
/** Maximum stored length of a task status's message and error. */
export const statusTextLengthMax = 4_096;
/** Maximum number of statuses that are processed from one message. Agents send far fewer. */
export const statusesPerMessageMax = 10_000;
/** Maximum length of a container ID. */
export const idLengthMax = 256;
/** Maximum number of host-mode ports in a task status. */
export const portsMax = 1_024;
/** Maximum length of a node description as JSON. It is limited because every manager stores it. */
export const descriptionLengthMax = 65_536;
/** The maximum delay of a task's start while nodes that enforce a policy do not know its address. */
export const arrivingMsMax = 5_000;
/** The maximum length of each text in the boot status of a node. */
export const bootTextLengthMax = 512;
/** The maximum number of conditions in a node's description. */
export const conditionsMax = 32;
