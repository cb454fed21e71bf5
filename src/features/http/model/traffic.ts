/** Counts of the responses that the proxies have sent. */

/** The upper bounds of the latency buckets. One more bucket has the slower responses. */
export const latencyBoundsMs: readonly number[] = [
  5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000,
];
export const statusClasses: readonly string[] = ["1xx", "2xx", "3xx", "4xx", "5xx"];
/** A route whose error rate stays at or above this share is degraded. */
export const failingRateMin = 0.2;

export interface TrafficCounts {
  /** The number of responses in each of `statusClasses`. */
  readonly statuses: readonly number[];
  /** The number of responses in each bucket, by the time until their headers were sent. */
  readonly latencies: readonly number[];
  /** The sum of those times. */
  readonly totalMs: number;
  /** The requests that failed because no task accepted the connection. Absent means none. */
  readonly unreached?: number;
  /** The requests that ended without a response, such as when the client left. Absent means none. */
  readonly abandoned?: number;
  /** The ignored requests that the proxy refused for a sleeping service. They are in no other count. */
  readonly asleep?: number;
}

export interface RouteTraffic {
  /** The host name, followed by the path prefix. */
  readonly route: string;
  /** Empty for a redirect, and for Shoal's own routes. */
  readonly serviceId: string;
  readonly isCanary: boolean;
  readonly counts: TrafficCounts;
}

/** The responses of a route since the tasks of its stack's latest revision, a rollback, took over. */
export interface RollbackTraffic {
  readonly Revision: number;
  /** A new leader counts from 0 again. */
  readonly Requests: number;
  readonly Errors: number;
  /** The revision that undoes the rollback, or null if none can be restored. */
  readonly RollForwardTo: number | null;
}

export interface RecentTraffic {
  /** The time that the counts cover. It is about a minute, and less after an election. */
  readonly windowMs: number;
  readonly routes: readonly (RouteTraffic & { readonly sinceRollback?: RollbackTraffic })[];
}

export const noTraffic: TrafficCounts = {
  statuses: statusClasses.map(() => 0),
  latencies: [...latencyBoundsMs, 0].map(() => 0),
  totalMs: 0,
};

export function trafficKey({ route, serviceId, isCanary }: Omit<RouteTraffic, "counts">): string {
  return `${isCanary ? "c" : "s"}${serviceId}/${route}`;
}

export function addCounts(a: TrafficCounts, b: TrafficCounts): TrafficCounts {
  const unreached = (a.unreached ?? 0) + (b.unreached ?? 0);
  const abandoned = (a.abandoned ?? 0) + (b.abandoned ?? 0);
  const asleep = (a.asleep ?? 0) + (b.asleep ?? 0);
  return {
    statuses: a.statuses.map((count, index) => count + (b.statuses[index] ?? 0)),
    latencies: a.latencies.map((count, index) => count + (b.latencies[index] ?? 0)),
    totalMs: a.totalMs + b.totalMs,
    ...(unreached > 0 && { unreached }),
    ...(abandoned > 0 && { abandoned }),
    ...(asleep > 0 && { asleep }),
  };
}

/** Adds `traffic` to the entry of its route in `totals`. */
export function accumulate(totals: Map<string, RouteTraffic>, traffic: RouteTraffic): void {
  const { route, serviceId, isCanary } = traffic;
  const key = trafficKey(traffic);
  const counts = addCounts(totals.get(key)?.counts ?? noTraffic, traffic.counts);
  totals.set(key, { route, serviceId, isCanary, counts });
}

export function countResponses({ statuses }: TrafficCounts): number {
  return statuses.reduce((sum, count) => sum + count, 0);
}

/** Includes the requests that say nothing about the service's health. */
export function countRequests(counts: TrafficCounts): number {
  return countResponses(counts) + (counts.abandoned ?? 0) + (counts.asleep ?? 0);
}

/** An error is a response with a 5xx status, from a task or from the proxy. */
export function countErrors({ statuses }: TrafficCounts): number {
  return statuses.at(-1) ?? 0;
}

/** Returns the bound below which this share of the responses lies. It is null without responses. */
export function latencyQuantileMs({ latencies }: TrafficCounts, share: number): number | null {
  const total = latencies.reduce((sum, count) => sum + count, 0);
  let below = 0;
  for (const [index, count] of latencies.entries()) {
    below += count;
    if (count > 0 && below >= share * total) {
      return latencyBoundsMs[index] ?? Number.POSITIVE_INFINITY;
    }
  }
  return null;
}
