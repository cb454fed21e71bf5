/** Intervals and limits of autoscaling. */

/** @limit Services and the swarm: Maximum of `shoal.scale`. */
export const scaleReplicasMax = 10_000;

/** How often a node reports, and how often the leader decides. */
export const reportIntervalMs = 5_000;
/** The load is the average of this many reports of each node. */
export const reportsKept = 2;
/** A node whose last report is older counts as not reporting. It tolerates one late report. */
export const reportAgeMsMax = 12_000;
/** How often a node reads the requests in flight, while there are any. */
export const requestSampleIntervalMs = 1_000;
/**
 * @limit Services and the swarm: Services in a node's report of their load. The leader discards a
 * larger report.
 */
export const servicesPerReportMax = 10_000;
export const tasksPerReportMax = 10_000;
/** The leader discards a larger number in a report, so that no sum overflows. */
export const reportedValueMax = 1e12;

export const queueIntervalMs = 10_000;
/**
 * @limit Services and the swarm: Time to read the queue of `shoal.scale.queue`, in milliseconds.
 * The response can have 16 KiB, with its headers.
 */
export const queueTimeoutMs = 4_000;
/** An older length counts as missing. It tolerates one failed reading. */
export const queueAgeMsMax = 25_000;
export const queueProblemLengthMax = 300;
/** @limit Services and the swarm: Queues that a node reads at a time. Further ones wait. */
export const queueReadsMax = 8;

/** The time after a change of the count in which no other follows. */
export const changeIntervalMs = 15_000;
/** After this time, a missing metric is recorded in the service's row, where the alerts find it. */
export const missingMetricMs = 60_000;
/** The leader lets other work run after it has decided on services with this many replicas. */
export const replicasPerSliceMax = 2_000;
/** A node that is down keeps services from shrinking for this long. That ends before `missingMetricMs`. */
export const downNodeMsMax = 300_000;
