/** The records of `shoal http logs`, and the query with which a manager requests them from a node. */
import { coversStack } from "../../access/model/quota.ts";
import type { LogFilters, RequestTest } from "./log-filter.ts";
import type { AccessLogEntry } from "./proxy.ts";

/**
 * @limit HTTP settings and access logs: `shoal http logs --tail`, in lines of each node. `all` has
 * no limit.
 *
 * `--tail` keeps this many timestamps in memory at most.
 */
export const tailLinesMax = 100_000;

export interface AccessLogQuery {
  readonly follow: boolean;
  /** The number of most recent records of each node, or -1 for all. */
  readonly tail: number;
  readonly sinceNs: bigint | null;
  readonly untilNs?: bigint;
  /** The manager turns it into a `LogScope`. */
  readonly stack?: string;
  /** If true, the records are the proxy's own messages instead of requests. */
  readonly isProxy: boolean;
  /** Absent if all requests are wanted. */
  readonly filters?: LogFilters;
}

export interface LogScope {
  /** The names of the services, or null for all requests. */
  readonly services: readonly string[] | null;
  /** Names or patterns of stacks. They replace `services` for a request whose stack was recorded. */
  readonly stacks?: readonly string[];
}

export interface NodeLogQuery extends AccessLogQuery, LogScope {}

export function compileLogScope({ services, stacks }: LogScope): RequestTest {
  const names = services && new Set(services);
  return ({ service, stack }) =>
    stacks === undefined || stack === undefined
      ? (names?.has(service) ?? true)
      : stacks.some((name) => coversStack(name, stack));
}

/** A node sends one of these on each line. `Time` is in RFC 3339 format. */
export type NodeLogRecord =
  | { readonly Time: string; readonly Request: AccessLogEntry }
  | { readonly Time: string; readonly Message: string }
  | { readonly Error: string };

/** An `Error` means that records of the node are missing. */
export type AccessLogRecord = NodeLogRecord & { readonly Node: string };

/** The value of the parameter `source` that selects this log instead of a task's. */
export const accessLogSource = "http";

export function writeNodeLogQuery(query: NodeLogQuery): URLSearchParams {
  return new URLSearchParams({
    source: accessLogSource,
    follow: String(query.follow),
    proxy: String(query.isProxy),
    tail: String(query.tail),
    ...(query.sinceNs !== null && { since: String(query.sinceNs) }),
    ...(query.untilNs !== undefined && { until: String(query.untilNs) }),
    ...(query.services !== null && { services: query.services.join(" ") }),
    ...(query.stacks && { stacks: JSON.stringify(query.stacks) }),
    ...(query.filters && { filters: JSON.stringify(query.filters) }),
  });
}

export function readNodeLogQuery(query: URLSearchParams): NodeLogQuery {
  const [since, until, filters] = [query.get("since"), query.get("until"), query.get("filters")];
  const stacks = query.get("stacks");
  return {
    follow: query.get("follow") === "true",
    isProxy: query.get("proxy") === "true",
    tail: Math.min(Number(query.get("tail") ?? -1), tailLinesMax),
    sinceNs: since === null ? null : BigInt(since),
    ...(until !== null && { untilNs: BigInt(until) }),
    services: query.get("services")?.split(" ") ?? null,
    ...(stacks !== null && { stacks: JSON.parse(stacks) as string[] }),
    ...(filters !== null && { filters: JSON.parse(filters) as LogFilters }),
  };
}
