/** Turns the counters in HAProxy's table `traffic` into the responses since the last reading. */
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import type { TrafficCount } from "../../../wire/scaling.ts";
import { noTraffic, type RouteTraffic } from "../model/traffic.ts";

/** The requests that an entry of a table tracks, which HAProxy calls connections. */
interface Tracked {
  readonly open: number;
  readonly total: number;
  readonly expiresInMs: number;
}

interface Entry extends Tracked {
  /** The sum of the latencies, followed by the counters. */
  readonly values: readonly number[];
  /** The number of its requests without a response that have been reported. */
  readonly abandoned: number;
}

/** The entries of one process, by key. */
export type Counters = ReadonlyMap<string, Entry>;

/** The counters are the status classes, the latency buckets, and the requests that reached no task. */
export const unreachedIndex: number = noTraffic.statuses.length + noTraffic.latencies.length;
/** The last counter has the requests that were refused for a sleeping service. */
export const asleepIndex: number = unreachedIndex + 1;

/**
 * Compares the output of `show table` with the last reading of the same process. If `before` is null,
 * an earlier daemon has reported the counts so far.
 */
export function readCounters(
  before: Counters | null,
  output: string,
): { readonly counters: Counters; readonly traffic: readonly RouteTraffic[] } {
  const counters = new Map<string, Entry>();
  const traffic: RouteTraffic[] = [];
  for (const [key, entry] of parseTable(output)) {
    const known = before?.get(key);
    const earlier = known && !hasRestarted(known, entry) ? known : undefined;
    const [totalMs = 0, ...counts] = entry.values.map(
      (value, index) => (value - (earlier?.values[index] ?? 0)) >>> 0,
    );
    const { length } = noTraffic.statuses;
    const answered = entry.values
      .slice(1, 1 + length)
      .reduce((sum, count) => sum + count, entry.values[1 + asleepIndex] ?? 0);
    // An open request may or may not have its response, so these are the bounds of the number.
    const most = (entry.total - answered) | 0;
    const reported = before === null ? most : Math.min(earlier?.abandoned ?? 0, most);
    const abandoned = Math.max(0, most - entry.open - Math.max(0, reported));
    counters.set(key, { ...entry, abandoned: Math.max(0, reported) + abandoned });
    const [, group, serviceId = "", route = ""] = /^([sc])(\w*)\/(.+?)\/?$/.exec(key) ?? [];
    if (before === null || group === undefined) continue;
    if (abandoned === 0 && counts.every((count) => count === 0)) continue;
    const [unreached = 0, asleep = 0] = [counts[unreachedIndex], counts[asleepIndex]];
    traffic.push({
      route,
      serviceId,
      isCanary: group === "c",
      counts: {
        statuses: counts.slice(0, length),
        latencies: counts.slice(length, unreachedIndex),
        // Two threads can overwrite each other's sum, which then appears to fall.
        totalMs: totalMs < 2 ** 31 ? totalMs : 0,
        ...(unreached > 0 && { unreached }),
        ...(abandoned > 0 && { abandoned }),
        ...(asleep > 0 && { asleep }),
      },
    });
  }
  return { counters, traffic };
}

/** Parses the output of `show table`. */
export function* parseTable(output: string): Iterable<readonly [string, Omit<Entry, "abandoned">]> {
  for (const [, key = "", rest = ""] of output.matchAll(/^\S+ key=(\S+) (.*)$/gm)) {
    const items = rest.split(" ");
    const list = (name: string) =>
      items.flatMap((item) => (item.startsWith(name) ? Number(item.split("=")[1]) : []));
    const [expiresInMs = 0, total = 0, open = 0] = ["exp=", "conn_cnt=", "conn_cur="].map(
      (name) => list(name)[0],
    );
    yield [key, { open, total, expiresInMs, values: [...list("gpt"), ...list("gpc")] }];
  }
}

/** An entry that has expired begins at zero, and can have reached its earlier total again. */
function hasRestarted(earlier: Tracked, { total, expiresInMs }: Tracked): boolean {
  // The counters have 32 bits.
  const added = (total - earlier.total) | 0;
  return (
    added < 0 ||
    (added === 0 && earlier.open === 0 && expiresInMs > earlier.expiresInMs + clockSkewMs)
  );
}

/** The clocks of HAProxy's threads differ slightly, so the time until an expiry can appear to grow. */
const clockSkewMs = 1_000;

/** The entries of services, by process and key. */
export type RequestCounters = ReadonlyMap<string, Tracked & { readonly serviceId: string }>;

/** Parses the output of `show table` of each process. */
export function parseRequestCounters(outputs: ReadonlyMap<number, string>): RequestCounters {
  const counters = new Map<string, Tracked & { readonly serviceId: string }>();
  for (const [pid, output] of outputs) {
    for (const [key, entry] of parseTable(output)) {
      const [, serviceId] = /^[sc](\w+)\//.exec(key) ?? [];
      if (serviceId !== undefined) counters.set(`${pid} ${key}`, { ...entry, serviceId });
    }
  }
  return counters;
}

/** Returns the requests in flight and those that have begun since `before`, by service ID. */
export function diffRequestCounters(
  before: RequestCounters,
  after: RequestCounters,
): ReadonlyMap<string, TrafficCount> {
  const counts = new Map<string, TrafficCount>();
  for (const [key, entry] of after) {
    const { serviceId, open, total } = entry;
    const earlier = before.get(key);
    const isNew = earlier === undefined || hasRestarted(earlier, entry);
    const opened = isNew ? total : (total - earlier.total) >>> 0;
    if (open + opened === 0) continue;
    const sum = counts.get(serviceId) ?? { open: 0, opened: 0 };
    counts.set(serviceId, { open: sum.open + open, opened: sum.opened + opened });
  }
  return counts;
}

/** Returns the client that has waited longest for a service, from the output of `show table visitors`. */
export function findFirstVisitor(output: string, serviceId: string): string | null {
  const [first] = [...parseTable(output)]
    .filter(([key, { open }]) => open > 0 && key.startsWith(`${serviceId}/`))
    .sort(([, a], [, b]) => a.expiresInMs - b.expiresInMs);
  const address = first?.[0].slice(serviceId.length + 1) ?? "";
  // The leader ignores a request to wake a service for anything but an address.
  return (parseIpv4(address) ?? parseIpv6(address)) === null ? null : address;
}
