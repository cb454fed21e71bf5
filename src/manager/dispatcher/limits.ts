/** Limits of the dispatcher, each with its unit. */

/** Longest time between two heartbeats of a node in a small cluster. Where a longer period was set its silence may be longer. */
export const heartbeatMsMax = 1_000;
/** Nodes for each step by which heartbeats and graces get longer, since one leader answers them all. */
export const nodesPerScaleStep = 100;
/** The last such step, as a factor: it gives docker's period of 5 s. */
export const heartbeatScaleMax = 5;
/** Shortest time between two heartbeats; a spec below it would be all heartbeats. */
export const heartbeatMsMin = 100;
/** Heartbeats are spread by so much either way, so that nodes do not beat together. */
export const heartbeatSpread = 0.1;
/** A node that is silent for so many heartbeat periods of the cluster's spec is down. */
export const missedHeartbeatsMax = 3;
/** How long a node whose session closed may take to come back (a daemon restarts) before it is down. */
export const reconnectGraceMs = 3_000;
/** In a small swarm, a node whose heartbeat is this late is a suspect: longer than one TCP retransmission. */
export const suspectAfterMs = 300;
/** A suspect that lost its session stays one for this long, so that its tasks get no clients while "down" is being committed. */
export const suspectLingerMs = 1_000;
/** Each step of patience above 1 adds this much to the time that a node may be silent or absent. */
export const patienceStepMs = 3_000;
/** A node that returns from a second silence within this time is flapping. */
export const flappingWindowMs = 60_000;
/** For `flappingDampingMs` after that it may be silent for `flappingSilenceMs`. */
export const flappingDampingMs = 30_000;
export const flappingSilenceMs = 15_000;
/** How long a new leader waits for nodes that it has not heard of before they are down: they must find it first. */
export const leaderGraceMs = 6_000;
/** How long a new connection may take to say hello. */
export const helloTimeoutMs = 5_000;
/** How long a node that has a session is listened to when another process says that it is that node: longer than its heartbeats are apart. */
export const duplicateCheckMs = 1_500;
/** Changes of assignments that come within this time of the first go out together. */
export const assignWindowMs = 2;
/** How long a task that is to stop goes on at most, while nodes that do not answer may still lead clients to it. */
export const leavingMsMax = 2_000;
/** Statuses and node states that come within this time of the first are proposed together. */
export const writeWindowMs = 4;
/** Time without a proposal after which the next write does not wait for that window. */
export const writeQuietMs = 50;
/** Rows of one proposal. */
export const writesPerProposalMax = 1_000;
/** Proposals of the dispatcher that may be under way; more would only conflict. */
export const writesInFlightMax = 2;
/** How long to wait before a write that could not be proposed is tried again. */
export const writeRetryMs = 200;
/** Longest message and error text of a task's status that is stored, in characters. */
export const statusTextLengthMax = 4_096;
/** Statuses of one message that are looked at; an agent sends far fewer. */
export const statusesPerMessageMax = 10_000;
/** Longest id of a container, in characters. */
export const idLengthMax = 256;
/** Ports in host mode that a task's status may tell of. */
export const portsMax = 1_024;
/** Longest description of a node as JSON, in characters: it is a row that every manager keeps. */
export const descriptionLengthMax = 65_536;
