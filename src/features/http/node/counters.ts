/** Turns the counters in HAProxy's table `traffic` into the responses since the last reading. */
import type { TrafficCount } from "../../../wire/scaling.ts";
import { noTraffic, type RouteTraffic } from "../model/traffic.ts";

/** The sum of the latencies, followed by the counters, by the key of each entry. */
export type Counters = ReadonlyMap<string, readonly number[]>;

/** The counters are the status classes, the latency buckets, and the requests that reached no task. */
export const unreachedIndex: number = noTraffic.statuses.length + noTraffic.latencies.length;

/** Parses the output of `show table`. */
export function parseCounters(output: string): Counters {
  const counters = new Map<string, readonly number[]>();
  for (const [, key = "", rest = ""] of output.matchAll(/^\S+ key=(\S+) (.*)$/gm)) {
    const values = (name: string) =>
      rest.split(" ").flatMap((item) => (item.startsWith(name) ? Number(item.split("=")[1]) : []));
    counters.set(key, [...values("gpt"), ...values("gpc")]);
  }
  return counters;
}

export function diffCounters(before: Counters, after: Counters): readonly RouteTraffic[] {
  const traffic: RouteTraffic[] = [];
  for (const [key, values] of after) {
    const earlier = before.get(key) ?? [];
    // The counters have 32 bits. A lower value otherwise means that the entry expired and is new.
    const deltas = values.map((value, index) => (value - (earlier[index] ?? 0)) >>> 0);
    const isNew = deltas.slice(1).some((delta) => delta >= 2 ** 31);
    const [totalMs = 0, ...counts] = isNew ? values : deltas;
    const [, group, serviceId = "", route = ""] = /^([sc])(\w*)\/(.+?)\/?$/.exec(key) ?? [];
    if (group === undefined || counts.every((count) => count === 0)) continue;
    const { length } = noTraffic.statuses;
    const [statuses, latencies] = [counts.slice(0, length), counts.slice(length, unreachedIndex)];
    const unreached = counts[unreachedIndex] ?? 0;
    traffic.push({
      route,
      serviceId,
      isCanary: group === "c",
      // Two threads can overwrite each other's sum, which then appears to fall.
      counts: {
        statuses,
        latencies,
        totalMs: totalMs < 2 ** 31 ? totalMs : 0,
        ...(unreached > 0 && { unreached }),
      },
    });
  }
  return traffic;
}

/** The requests that an entry of the table tracks, which HAProxy calls connections. */
interface TrackedRequests {
  readonly serviceId: string;
  readonly open: number;
  readonly total: number;
  readonly expiresInMs: number;
}

/** The entries of services, by process and key. */
export type RequestCounters = ReadonlyMap<string, TrackedRequests>;

/** Parses the output of `show table` of each process. */
export function parseRequestCounters(outputs: ReadonlyMap<number, string>): RequestCounters {
  const counters = new Map<string, TrackedRequests>();
  const pattern = /^\S+ key=([sc](\w+)\/\S+) .*?exp=(\d+) .*?conn_cnt=(\d+) conn_cur=(\d+)/gm;
  for (const [pid, output] of outputs) {
    for (const [, key, serviceId = "", ...numbers] of output.matchAll(pattern)) {
      const [expiresInMs = 0, total = 0, open = 0] = numbers.map(Number);
      counters.set(`${pid} ${key}`, { serviceId, open, total, expiresInMs });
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
  for (const [key, { serviceId, open, total, expiresInMs }] of after) {
    const earlier = before.get(key);
    // An entry that has expired begins at zero, and can have reached its earlier total again.
    const isNew =
      earlier === undefined ||
      total < earlier.total ||
      (total === earlier.total && earlier.open === 0 && expiresInMs > earlier.expiresInMs);
    const opened = isNew ? total : total - earlier.total;
    if (open + opened === 0) continue;
    const sum = counts.get(serviceId) ?? { open: 0, opened: 0 };
    counts.set(serviceId, { open: sum.open + open, opened: sum.opened + opened });
  }
  return counts;
}
