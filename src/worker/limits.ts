/** Limits and timeouts of the worker. */

/** Maximum number of tasks that prepare or start concurrently on one node. */
export const concurrentStartsMax = 10;
/** Maximum number of removed tasks that a node remembers, so that it does not start them again. */
export const removedTasksMax = 1_000;
/** The initial backoff before an unavailable step is retried. It doubles up to the maximum. */
export const retryMsMin = 50;
export const retryMsMax = 2_000;
/** How long statuses are batched before they are sent. */
export const statusBatchMs = 1;
/** How long a running task's status waits for those of other tasks that are starting. */
export const startBatchMs = 25;
/** The maximum delay before a transient startup status is sent. Most tasks are running by then. */
export const transientStatusMs = 1_000;
/**
 * The initial delay before an unacknowledged status is resent. It doubles up to the maximum,
 * because the leader may be busy.
 */
export const statusResendMs = 5_000;
export const statusResendMsMax = 40_000;
/** Maximum number of statuses in one message. */
export const statusesPerMessageMax = 1_000;
/**
 * The initial backoff before the managers are dialed again after none responded. It doubles up to
 * the maximum.
 */
export const reconnectMsMin = 100;
/**
 * The maximum reconnect backoff. Together with a dial timeout, it stays below a new leader's grace
 * period, after which this node's tasks are moved.
 */
export const reconnectMsMax = 2_000;
/** If a manager has not responded within this time, the next one is dialed in parallel. */
export const dialStaggerMs = 200;
/**
 * The dial stagger in a large cluster, multiplied by the heartbeat scale. A slow manager there is
 * usually just busy, and a second dial adds load.
 */
export const slowDialStaggerMs = 1_000;
/** How long a manager may take to send its welcome. */
export const welcomeTimeoutMs = 3_000;
/**
 * The maximum factor by which a lossy link extends a dial timeout. Beyond it, a new dial is more
 * likely to succeed than a stalled one.
 */
export const linkDialMultiplierMax = 3;
/** The round trips of the TCP, TLS and WebSocket handshakes and of the hello. */
export const handshakeRoundTrips = 4;
/** The heartbeat interval until a welcome specifies one. */
export const defaultHeartbeatMs = 1_000;
/**
 * A reply is overdue after this many heartbeat periods. This leaves time to switch managers before
 * the leader counts three missed heartbeats.
 */
export const overduePeriods = 1.25;
/**
 * The equivalent of `overduePeriods` in a large swarm, where thousands of new connections would
 * overload a manager that is only late.
 */
export const scaledOverduePeriods = 2;
/**
 * A connection is closed after this multiple of the overdue time, even if no other connection could
 * be opened.
 */
export const abandonAfterOverdueTimes = 8;
/**
 * At or above this timeout multiplier, an agent in a small swarm sends `lossyBeatsPerPeriod`
 * heartbeats per period.
 */
export const lossyMultiplierMin = 1.2;
export const lossyBeatsPerPeriod = 4;
/** Maximum number of redirects that are followed immediately before backing off. */
export const redirectsMax = 3;
/** The interval at which the node checks whether its description has changed. */
export const describeMs = 20_000;
/**
 * How long a leaving node waits for its networks to be removed from the kernel. The next start
 * removes any that remain.
 */
export const leaveNetworksMs = 3_000;
/**
 * How long a stopping task may keep serving its open connections. This counts toward its stop grace
 * period.
 */
export const drainMsMax = 2_000;
/** The same limit for a task whose volume moves. No other task takes new connections meanwhile. */
export const moveDrainMsMax = 200;
/** How often a new task that has a route or can sleep is examined until it listens. The interval grows between these. */
export const listenPollMsMin = 5;
export const listenPollMsMax = 500;
/** A task that can sleep, and listens on one published port, gets this long to open the others. */
export const otherPortsMsMax = 5_000;
/** After this time, the task's status says what it waits for. */
export const listenNoticeMs = 1_000;
/** How long the report of a rejected task waits for the node's disk. */
export const rejectionSaveMsMax = 1_000;
