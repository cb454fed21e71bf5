/** The limits of the metrics history. */

/** Each node measures at this interval, which is the finest step. */
export const sampleSeconds = 60;
export const hourSeconds = 3_600;
export const daySeconds = 86_400;
export const retentionSeconds: number = 30 * daySeconds;

/**
 * @limit Metrics history: History on a manager, in bytes. It takes at most 2 % of the disk. The oldest
 * data is removed.
 */
export const historyBytesMax: number = 256 * 1024 * 1024;
export const historyDiskShareMax = 0.02;
/**
 * @limit Metrics history: Measurements that a node keeps for the managers, in bytes. They take at most
 * 1 % of the disk. The oldest are removed.
 */
export const spoolBytesMax: number = 16 * 1024 * 1024;
export const spoolDiskShareMax = 0.01;
/**
 * @limit Metrics history: Services, routes, volumes or nodes within six hours. The smallest are
 * summed as `other`.
 */
export const seriesMax = 1_000;
/**
 * @limit Metrics history: Paths of a service within a day. Those with the least time and the fewest
 * errors are summed as `other`.
 */
export const servicePathsMax = 50;
/** @limit Metrics history: Paths of all services within a day. */
export const pathsMax = 4_000;
/** @limit Metrics history: Path, in characters. A longer one is cut off. */
export const pathLengthMax = 100;
/** @limit Metrics history: Events of a day. Deployments and alerts are kept before the others. */
export const dayEventsMax = 2_000;
/** @limit Metrics history: Events in one answer. Deployments and alerts are kept before the others. */
export const listedEventsMax = 1_000;
export const listedPathsMax = 20;
/** @limit Metrics history: Steps of a series in one answer. */
export const pointsMax = 1_500;
/** @limit Metrics history: Steps of all series in one answer. */
export const cellsMax = 150_000;
/**
 * @limit Metrics history: Nodes that a manager reads in a minute. In a larger swarm, the history
 * is complete only after several minutes.
 */
export const roundNodesMax = 200;
