/**
 * Counts the requests of an entry node. The proxy's counters give the totals of routes, as they do
 * for Prometheus. The access log gives the paths, and the totals while the daemon read no counters.
 */

import { TimeSlices } from "../../../lib/time-slices.ts";
import {
  countErrors,
  latencyBoundsMs,
  type RouteTraffic,
  type TrafficCounts,
} from "../../http/model/traffic.ts";
import type { RouteTable } from "../../http/node/plan.ts";
import { type Measurements, other, type Subject } from "../model/batch.ts";
import { pathsMax, sampleSeconds, servicePathsMax } from "../model/limits.ts";
import { generalizePath } from "../model/paths.ts";
import { addValue, createPoint, field, type Period } from "../model/point.ts";
import { type LoggedRequest, type LogPosition, readRequests } from "./access-log-tail.ts";

/** The time until which all requests are in the spool, and where the log continues. */
export interface TrafficBaseline {
  readonly countedUntil: number;
  readonly position: LogPosition | null;
}

export interface CounterReading {
  readonly at: number;
  /** Null if the proxy has counted for an unknown time, as after a restart of the daemon. */
  readonly traffic: readonly { readonly subject: Subject; readonly counts: TrafficCounts }[] | null;
  readonly table: Pick<RouteTable, "hosts" | "services">;
}

/** After a longer pause, the counters do not tell the minute, and some have expired. */
const pauseSecondsMax = 10;
/** The managers choose the paths that matter from this many. */
const candidatePathsMax = 4 * servicePathsMax;
/** The duration of a WebSocket is not a latency. */
const switchingProtocols = 101;

/** The services are looked up at once, because the table loses those that are removed. */
export function createReading(
  at: number,
  traffic: readonly RouteTraffic[] | null,
  table: CounterReading["table"],
): CounterReading {
  const named = traffic?.flatMap(({ route, serviceId, counts }) => {
    const subject = toSubject(table, serviceId, route);
    return subject === null ? [] : { subject, counts };
  });
  return { at, traffic: named ?? null, table };
}

export async function measureTraffic(
  into: Measurements,
  baseline: TrafficBaseline,
  readings: readonly CounterReading[],
  log: { readonly path: string; readonly correction: number },
): Promise<TrafficBaseline> {
  const table = readings.at(-1)?.table;
  if (table === undefined) return baseline;
  const pauses: Period[] = [];
  const counted = new Map<string, Subject>();
  const slices = new TimeSlices();
  let { countedUntil } = baseline;
  for (const reading of readings) {
    const period = { from: countedUntil, to: reading.at };
    if (reading.traffic === null || period.to - period.from > pauseSecondsMax) pauses.push(period);
    else addCounts(into, reading);
    for (const { subject } of reading.traffic ?? []) counted.set(subject.id, subject);
    countedUntil = reading.at;
    if (slices.isExpired()) await slices.next();
  }
  const paths = new PathChooser();
  const position = await readRequests(log.path, baseline.position, (request) => {
    const time = request.time + log.correction;
    // A line from much later was written before the clock was set back.
    if (time > countedUntil) return time > countedUntil + sampleSeconds;
    const route = findRoute(table, request) ?? counted.get(request.id) ?? null;
    const isOld = time < baseline.countedUntil - (baseline.position ? sampleSeconds : 0);
    if (route === null || isOld || request.status === switchingProtocols) return true;
    const point = toPoint(time, request);
    const isUncounted =
      request.status > 0 && pauses.some(({ from, to }) => time > from && time <= to);
    if (isUncounted) into.add(route, point);
    addValue(point, field.latencyMsMax, Math.max(1, request.ms));
    into.add({ ...route, kind: "path", detail: paths.choose(route.id, request) }, point);
    return true;
  });
  return { countedUntil, position };
}

function addCounts(into: Measurements, { at, traffic }: CounterReading): void {
  for (const { subject, counts } of traffic ?? []) {
    // The counters are read every two seconds, so this is the middle of their period.
    const to = Math.floor(at);
    const point = createPoint(
      { from: to - 1, to },
      { errors: countErrors(counts), totalMs: counts.totalMs },
    );
    for (const [index, count] of counts.latencies.entries())
      addValue(point, field.latencies + index, count);
    into.add(subject, point);
  }
}

function toPoint(time: number, { status, ms }: LoggedRequest) {
  const from = Math.floor(time);
  const point = createPoint(
    { from, to: from + 1 },
    { errors: Number(status >= 500), totalMs: Math.max(0, ms) },
  );
  addValue(point, field.latencies + latencyBoundsMs.findLastIndex((bound) => bound < ms) + 1, 1);
  return point;
}

function toSubject(
  { hosts, services }: CounterReading["table"],
  id: string,
  route: string,
): Subject | null {
  const name = services.get(id)?.name;
  const stack = hosts.get(route.split("/", 1)[0] ?? "")?.stack ?? "";
  return name === undefined ? null : { kind: "route", id, name, stack, detail: route };
}

/** Returns the route with the longest matching prefix among those of the service that has answered. */
function findRoute(
  table: CounterReading["table"],
  { id, host, uri }: LoggedRequest,
): Subject | null {
  const name = host.toLowerCase().replace(/\.?(:\d+)?$/, "");
  for (const candidate of [name, name.replace(/^[^.]*/, "*")]) {
    let best: { path: string; score: number } | null = null;
    for (const { path, target } of table.hosts.get(candidate)?.routes ?? []) {
      if (target.kind !== "service" || target.serviceId !== id) continue;
      const score = uri.startsWith(path) ? path.length : -1;
      if (best === null || score > best.score) best = { path, score };
    }
    if (best !== null) return toSubject(table, id, `${candidate}${best.path}`.replace(/\/$/, ""));
  }
  return null;
}

/** Limits the number of paths. A scanner's quick refusals get only a part of the places. */
class PathChooser {
  readonly #paths = new Map<string, Set<string>>();
  #count = 0;

  choose(serviceId: string, { uri, status, ms }: LoggedRequest): string {
    const path = generalizePath(uri);
    const known = this.#paths.get(serviceId) ?? new Set();
    if (known.has(path)) return path;
    const share = status >= 500 || ms >= 500 ? 1 : status >= 400 ? 0.25 : 0.75;
    if (known.size >= share * candidatePathsMax || this.#count >= share * 2 * pathsMax)
      return other;
    this.#paths.set(serviceId, known.add(path));
    this.#count++;
    return path;
  }
}
