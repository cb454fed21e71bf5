/** Turns the counters in HAProxy's table `traffic` into the responses since the last reading. */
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
