/**
 * A point is what was measured in a period. Its values are sums and maxima, so the points of
 * several tasks, nodes and periods can be combined in any order.
 */

import { assert } from "../../../lib/assert.ts";
import { latencyBoundsMs } from "../../http/model/traffic.ts";

/** The index of each value. The indexes are stored, so they must not change. */
export const field = {
  /** The measured time. A level, such as memory in KiB, is multiplied by it. */
  seconds: 0,
  taskSeconds: 1,
  cpuUs: 2,
  memory: 3,
  periods: 4,
  throttledPeriods: 5,
  restarts: 6,
  disk: 7,
  diskTotal: 8,
  memoryTotal: 9,
  cpuTotal: 10,
  /** The time in which a node counted the requests of its proxy. */
  proxySeconds: 11,
  errors: 12,
  totalMs: 13,
  milliCpusMax: 14,
  memoryKibMax: 15,
  latencyMsMax: 16,
  /** The first of the latency buckets. */
  latencies: 17,
  /** The time in which a service had no task while another one of its stack had. */
  othersRunSeconds: 28,
} as const;
const fieldCount = field.othersRunSeconds + 1;
const latenciesEnd = field.latencies + latencyBoundsMs.length + 1;
assert(
  latenciesEnd === field.othersRunSeconds,
  "the stored latency buckets are those of the proxy",
);

export type Amounts = { readonly [F in Exclude<keyof typeof field, "latencies">]?: number };

/** The times are Unix seconds. */
export interface Period {
  readonly from: number;
  readonly to: number;
}

export interface Point {
  from: number;
  to: number;
  readonly values: number[];
}

export function createPoint({ from, to }: Period, amounts?: Amounts): Point {
  const values = new Array<number>(fieldCount).fill(0);
  for (const name in amounts)
    values[field[name as keyof Amounts]] = amounts[name as keyof Amounts] ?? 0;
  return { from, to, values };
}

export function read({ values }: Point, name: keyof Amounts): number {
  return values[field[name]] ?? 0;
}

export function addValue({ values }: Point, index: number, value: number): void {
  const isMaximum = index >= field.milliCpusMax && index <= field.latencyMsMax;
  const present = values[index] ?? 0;
  values[index] = isMaximum ? Math.max(present, value) : present + value;
}

export function addPoint(sum: Point, { from, to, values }: Point): void {
  sum.from = Math.min(sum.from, from);
  sum.to = Math.max(sum.to, to);
  for (let index = 0; index < fieldCount; index++) {
    const value = values[index];
    if (value) addValue(sum, index, value);
  }
}

export function countRequests({ values }: Point): number {
  return values.slice(field.latencies, latenciesEnd).reduce((sum, count) => sum + count, 0);
}

/**
 * Returns null without requests. The buckets are wide, so the sum of the latencies decides in which
 * part of its bucket a request lies. Otherwise, requests of 1.1 s would have a 95th percentile of 2.4 s.
 */
export function findPercentileMs(point: Point, share: number): number | null {
  const slowestMs = read(point, "latencyMsMax") || Number.POSITIVE_INFINITY;
  const totalMs = read(point, "totalMs");
  const buckets = point.values.slice(field.latencies, latenciesEnd).map((count, index) => {
    const lower = latencyBoundsMs[index - 1] ?? 0;
    // The last bucket has no bound, so it is as wide as the others are in relation to theirs.
    const upper = Math.min(
      slowestMs,
      latencyBoundsMs[index] ?? (read(point, "latencyMsMax") || 3 * lower),
    );
    return { count, lower, width: Math.max(0, upper - lower) };
  });
  const sum = (name: "lower" | "width") =>
    buckets.reduce((total, bucket) => total + bucket.count * bucket[name], 0);
  // The sum lacks the proxy's own responses, so it can be too small.
  const mean = Math.min(1, Math.max(0.02, (totalMs - sum("lower")) / (sum("width") || 1)));
  const spread = Math.min(mean, 1 - mean);
  let rank = share * countRequests(point);
  for (const { count, lower, width } of buckets) {
    if (count > 0 && rank <= count)
      return lower + width * (mean + spread * ((2 * rank) / count - 1));
    rank -= count;
  }
  return null;
}

/** Writes each point as its start after the last one's, its length, a bit mask, and the values that are not 0. */
export function packPoints(points: Iterable<Point>): number[] {
  const numbers: number[] = [];
  let last = 0;
  for (const { from, to, values } of points) {
    const maskIndex = numbers.push(from - last, to - from, 0) - 1;
    let mask = 0;
    for (let index = 0; index < fieldCount; index++) {
      const value = Math.round(values[index] ?? 0);
      if (!(value > 0)) continue;
      mask |= 1 << index;
      numbers.push(value);
    }
    numbers[maskIndex] = mask;
    last = from;
  }
  return numbers;
}

/** The values that a later release has added are skipped. */
export function unpackPoints(numbers: readonly number[]): Point[] {
  const points: Point[] = [];
  for (let offset = 0, from = 0; offset < numbers.length;) {
    from += numbers[offset++] ?? 0;
    const point = createPoint({ from, to: from + (numbers[offset++] ?? 0) });
    for (let mask = numbers[offset++] ?? 0, index = 0; mask !== 0; mask >>>= 1, index++) {
      const value = mask & 1 ? numbers[offset++] : 0;
      if (value && index < fieldCount) point.values[index] = value;
    }
    points.push(point);
  }
  return points;
}

export function floorTo(time: number, step: number): number {
  return Math.floor(time / step) * step;
}

/** Adds a point to the sum of the step in which it starts. */
export function addToStep(steps: Map<number, Point>, step: number, point: Point): void {
  const start = floorTo(point.from, step);
  const sum = steps.get(start);
  if (sum === undefined) steps.set(start, { ...point, values: point.values.slice() });
  else addPoint(sum, point);
}
