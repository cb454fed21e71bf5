/** Limits of the worker, each with its unit. */

/** Tasks that prepare or start at once on one node; the others wait for their turn. */
export const startsAtOnceMax = 10;
/** Removed tasks that a node remembers, so that it does not start them a second time. */
export const removedTasksMax = 1_000;
/** First wait before a step that could not be done now is tried again; doubles up to the maximum. */
export const retryMsMin = 50;
export const retryMsMax = 2_000;
/** How long statuses are gathered before they are sent. */
export const statusBatchMs = 1;
/** How long a step on the way to running waits at most before it is sent: most tasks run by then. */
export const passingStatusMs = 1_000;
/** A status that is not known to be stored is sent again after so long; the wait doubles up to the maximum, as the leader may be busy. */
export const statusResendMs = 5_000;
export const statusResendMsMax = 40_000;
/** Statuses in one message. */
export const statusesPerMessageMax = 1_000;
/** First wait before managers are dialled again when none answered; doubles up to the maximum. */
export const reconnectMsMin = 100;
/** Longest such wait. With a dial that times out it stays below a new leader's grace, after which this node's tasks are moved. */
export const reconnectMsMax = 2_000;
/** A manager that has not answered for so long does not keep the next one from being dialled. */
export const dialStaggerMs = 200;
/** The wait before the next dial in a large cluster, times its heartbeat scale: there a slow manager is mostly a busy one, and a second dial adds to the load. */
export const slowDialStaggerMs = 1_000;
/** How long a manager may take to say welcome. */
export const welcomeTimeoutMs = 3_000;
/** Largest factor by which a lossy link lengthens a dial. Beyond it a new dial is more likely to succeed than a stalled one. */
export const linkDialPatienceMax = 3;
/** Period of heartbeats until a welcome has named one. */
export const defaultHeartbeatMs = 1_000;
/** A reply is overdue after this many heartbeat periods. That leaves time to move to another manager before the leader counts three. */
export const overduePeriods = 1.25;
/** The same in a large swarm, where thousands of new connections would overload a manager that is only late. */
export const scaledOverduePeriods = 2;
/** A connection is closed when its reply is this many times overdue, even if no other connection could be opened. */
export const abandonAfterOverdueTimes = 8;
/** From this patience on, the agent of a small swarm sends `lossyBeatsPerPeriod` heartbeats in each period. */
export const lossyPatienceMin = 1.2;
export const lossyBeatsPerPeriod = 4;
/** Goodbyes that are followed at once to another manager, before back-off. */
export const redirectsMax = 3;
/** How often the node looks whether it has to describe itself anew. */
export const describeMs = 20_000;
/** How long leaving the swarm waits for the kernel's networks to be gone; the next start removes what is left. */
export const leaveNetworksMs = 3_000;
/** How long a task that is told to stop may go on answering its clients, within its grace. */
export const drainMsMax = 2_000;
