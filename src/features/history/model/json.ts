/**
 * The routes of the metrics history, and their responses. All times are Unix seconds.
 *
 * Each route takes `since` and `until`, which default to the last hour, and the filters `stack`
 * and `service`, a name. It returns only what belongs to the caller's stacks.
 */

/** Also takes `by`, the filter `name`, and `points`, the largest number of steps. */
export const seriesApiPath = "/shoal/v1/metrics/series";
/** Requires the role operator, as the access log does. */
export const pathsApiPath = "/shoal/v1/metrics/paths";
export const eventsApiPath = "/shoal/v1/metrics/events";

export const groupings = ["service", "stack", "route", "volume", "node"] as const;
export type Grouping = (typeof groupings)[number];

/** A series lacks the metrics that do not apply to it, such as the requests of a database. */
export interface Metrics<T> {
  /** The average number of CPUs that all tasks used together, or that the node used. */
  readonly CPU?: T;
  /** The share of the scheduler's periods in which a CPU limit held a task back, from 0 to 1. */
  readonly Throttled?: T;
  /** The average of all tasks together, or of the node, in bytes. */
  readonly Memory?: T;
  /** The highest reading of a single task. */
  readonly TaskCPUMax?: T;
  readonly TaskMemoryMax?: T;
  /** The average number of running tasks. */
  readonly Replicas?: T;
  /** The number of tasks that failed. */
  readonly Restarts?: T;
  /** The number of responses, and of those with a 5xx status. */
  readonly Requests?: T;
  readonly Errors?: T;
  /** Percentiles of the latency in milliseconds. They are null in a step without responses. */
  readonly P50?: T;
  readonly P95?: T;
  readonly P99?: T;
  /** The size of a volume, or the used space of a node's disk, in bytes. */
  readonly Disk?: T;
  /** The capacities of a node. */
  readonly DiskTotal?: T;
  readonly CPUTotal?: T;
  readonly MemoryTotal?: T;
}

export interface SeriesJson {
  /** With `by=stack`, the services without a stack have the empty name. */
  readonly Name: string;
  readonly Stack: string;
  /** One value for each step. Null is a gap, in which nothing was measured. */
  readonly Values: Metrics<readonly (number | null)[]>;
  /** The same metrics for the whole range. */
  readonly Total: Metrics<number | null>;
}

export interface RangeJson {
  /** The range that was read, which is the requested one extended to whole steps. */
  readonly Since: number;
  readonly Until: number;
  /** Sentences that say what is missing, such as the data of a node that cannot be reached. */
  readonly Warnings: readonly string[];
}

export interface SeriesListJson extends RangeJson {
  /** The value with index `i` covers `Step` seconds from `Since + i * Step`. */
  readonly Step: number;
  /** It is empty if the range has no data. */
  readonly Series: readonly SeriesJson[];
}

export interface PathJson {
  readonly Service: string;
  /** A path without its query, in which `*` replaces each ID, or `other` for the rarest paths. */
  readonly Path: string;
  readonly Requests: number;
  readonly Errors: number;
  readonly P50: number;
  readonly P95: number;
  readonly P99: number;
  /** The sum of the durations of the requests. */
  readonly TotalMs: number;
}

export interface PathListJson extends RangeJson {
  readonly Slowest: readonly PathJson[];
  readonly Failing: readonly PathJson[];
}

export interface EventJson {
  readonly Time: number;
  readonly Kind: "deployment" | "alert" | "scaling" | "restart" | "node";
  readonly Stack: string;
  /** Empty for the deployment of a whole stack. */
  readonly Service: string;
  /** Set while the service exists. */
  readonly ServiceID?: string;
  /** Such as "Revision 7 by alice: Add the search" or "shop_web scaled from 2 to 4". */
  readonly Text: string;
  /** The revision of the stack, or of `Service` if it is set. It may no longer be restorable. */
  readonly Revision?: number;
  /** The outcome of that revision's deployment, as in the history of revisions, while it is stored. */
  readonly Outcome?: string;
}

export interface EventListJson extends RangeJson {
  /** Oldest first. */
  readonly Events: readonly EventJson[];
}

/** Takes only `service`, and returns an array. It considers the last week. */
export const sizingApiPath = "/shoal/v1/metrics/sizing";

/** A reservation or a limit that is far from the use. */
export interface SizingJson {
  /** The flag of `shoal service update`, and a value that fits the use. */
  readonly Flag: string;
  readonly Value: string;
  readonly Text: string;
}
