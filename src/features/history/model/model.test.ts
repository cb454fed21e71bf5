import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compileLogFilters } from "../../http/model/log-filter.ts";
import type { AccessLogEntry } from "../../http/model/proxy.ts";
import { latencyBoundsMs } from "../../http/model/traffic.ts";
import { addDiskReading, type DiskReading, forecastDisk } from "./disk-forecast.ts";
import { daySeconds, hourSeconds, pointsMax } from "./limits.ts";
import { generalizePath } from "./paths.ts";
import {
  addValue,
  createPoint,
  field,
  findPercentileMs,
  packPoints,
  unpackPoints,
} from "./point.ts";
import { adviseOnSize } from "./sizing.ts";
import { listBlockNames, planRange } from "./tiers.ts";

const now = 1_800_000_123;
const mib = 2 ** 20;

test("points survive packing", async () => {
  const { length } = createPoint({ from: 0, to: 0 }).values;
  const values = fc.array(fc.oneof(fc.constant(0), fc.maxSafeNat()), {
    minLength: length,
    maxLength: length,
  });
  const points = fc.array(fc.record({ from: fc.nat(), to: fc.nat(), values }));
  await fc.assert(
    fc.property(points, (list) => void expect(unpackPoints(packPoints(list))).toEqual(list)),
  );
});

test.each([
  ["/", "/"],
  ["/api/v2/orders/17/items?token=abc", "/api/v2/orders/*/items"],
  ["/u/3f2504e0-4f89-11d3-9a0c-0305e82c3301/", "/u/*/"],
  ["/reset/ana%40example.com/Zm9vYmFyMTIzNDU2Nzg5MGFi", "/reset/*/*"],
  ["/day/2026-01-31;session=1", "/day/*"],
  ["/feedface/terms-and-conditions-of-sale", "/feedface/terms-and-conditions-of-sale"],
  ["/a/b/c/d/e/f/g/h", "/a/b/c/d/e/f/*"],
  [`/${"x".repeat(8_000)}`, "/*"],
  ["other", "/"],
])("case %# is the path of its kind", (uri, path) => expect(generalizePath(uri)).toBe(path));

test("a planned range covers the requested one in whole steps of a tier that still has it", async () => {
  const age = fc.integer({ min: 1, max: 30 * daySeconds });
  const property = fc.property(
    age,
    age,
    fc.integer({ min: 0, max: pointsMax }),
    (start, length, points) => {
      const [since, until] = [now - start, Math.min(now, now - start + length)];
      const { from, to, step, tier } = planRange("series", { since, until }, points, now);
      expect([
        from <= since,
        to >= until,
        (to - from) / step <= Math.max(1, points),
        start <= tier.retention,
      ]).not.toContain(false);
      expect([from % tier.step, step % tier.step, (to - from) % step]).toEqual([0, 0, 0]);
    },
  );
  await fc.assert(property, { numRuns: 1_000 });
});

test("a reversed or future range is refused, and a huge one reads only 30 days", () => {
  expect(() => planRange("series", { since: now - 1, until: now - 9 }, 0, now)).toThrow(
    "earlier than until",
  );
  expect(() => planRange("series", { since: now + 99, until: null }, 0, now)).toThrow(
    "in the future",
  );
  expect(listBlockNames(planRange("events", { since: 0, until: 1e15 }, 0, now))).toHaveLength(31);
});

test.each<[string, (hour: number) => number, number | null]>([
  ["steady growth", (hour) => 300 - hour, 133],
  ["fast growth", (hour) => 40 - hour, 6],
  ["a dump each night", (hour) => 100 - 10 * Math.floor(hour / 24), 96],
  ["one large file", (hour) => (hour < 100 ? 100 : 10) - hour / 1_000, null],
  ["a daily file that is removed again", (hour) => (hour % 24 < 3 ? 10 : 50), null],
  ["slow growth", (hour) => 100 - hour / 10, null],
])("the first warning of %s", (_, freeAt, expectedHour) => {
  let readings: readonly DiskReading[] = [];
  const warnings = Array.from({ length: 200 }, (_, hour) => {
    const reading = [now + hour * hourSeconds, freeAt(hour) * 3.6e9] as const;
    readings = addDiskReading(readings, reading);
    return forecastDisk(readings, reading, false);
  });
  expect(warnings.findIndex(Boolean)).toBe(expectedHour ?? -1);
  expect(forecastDisk(readings, [now + 200 * hourSeconds, 1e13], true)).toBeNull();
});

test.each([
  [{ memoryBytes: 256 * mib, nanoCpus: 5e8 }, { memoryBytes: 512 * mib }, 48, 0, []],
  [
    { memoryBytes: 2_048 * mib, nanoCpus: 4e9 },
    {},
    48,
    0,
    ["--reserve-cpu 0.75", "--reserve-memory 304M"],
  ],
  [{ memoryBytes: 2_048 * mib, nanoCpus: 4e9 }, {}, 12, 0, []],
  [
    { memoryBytes: 32 * mib, nanoCpus: 5e7 },
    {},
    1,
    0,
    ["--reserve-cpu 0.3", "--reserve-memory 160M"],
  ],
  [{}, { memoryBytes: 210 * mib, nanoCpus: 5e8 }, 1, 0.6, ["--limit-cpu 1", "--limit-memory 304M"]],
  [{}, { memoryBytes: 210 * mib }, 0.01, 0, []],
  [{}, { memoryBytes: 8_192 * mib }, 48, 0, ["--limit-memory 608M"]],
])(
  "the advice for reservations %j and limits %j after %d hours",
  (reserved, limits, hours, throttled, expected) => {
    const total = {
      Replicas: 2,
      CPU: 0.6,
      TaskCPUMax: 0.5,
      Memory: 300 * mib,
      TaskMemoryMax: 200 * mib,
    };
    const advice = adviseOnSize(reserved, limits, {
      total,
      seconds: hours * hourSeconds,
      throttled,
    });
    expect(advice.map(({ Flag, Value }) => `${Flag} ${Value}`)).toEqual(expected);
  },
);

function measure(latencies: readonly number[]) {
  const point = createPoint(
    { from: 0, to: 1 },
    { totalMs: latencies.reduce((sum, ms) => sum + ms, 0) },
  );
  for (const ms of latencies) addValue(point, field.latencies + toBucket(ms), 1);
  return point;
}
const toBucket = (ms: number) => latencyBoundsMs.filter((bound) => bound < ms).length;

test.each([307, 800, 1_100, 3_000, 25_000])(
  "slow requests of %i ms have about that 95th percentile",
  (ms) => {
    const point = measure(Array.from({ length: 100 }, (_, index) => (index < 70 ? 4 : ms)));
    expect(Math.abs((findPercentileMs(point, 0.95) ?? 0) / ms - 1)).toBeLessThan(0.2);
  },
);

test("a percentile is in the bucket of the exact one", async () => {
  const latencies = fc.array(fc.oneof(fc.nat(300), fc.nat(60_000)), {
    minLength: 1,
    maxLength: 200,
  });
  const property = fc.property(latencies, fc.constantFrom(0.5, 0.95, 0.99), (list, share) => {
    const exact = list.toSorted((a, b) => a - b)[Math.ceil(share * list.length) - 1] ?? 0;
    expect(toBucket((findPercentileMs(measure(list), share) ?? 0) - 1e-9)).toBe(toBucket(exact));
  });
  await fc.assert(property, { numRuns: 500 });
});

test("a path selects its requests in the access log", () => {
  const matches = compileLogFilters({ path: ["/items/*"] });
  expect(
    ["/items/7?a=b", "/items/new", "/x/7"].map((uri) => matches({ uri } as AccessLogEntry)),
  ).toEqual([true, false, false]);
});
