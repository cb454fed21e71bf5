import { expect, test } from "vitest";
import {
  accumulate,
  countErrors,
  countResponses,
  latencyQuantileMs,
  noTraffic,
  type RouteTraffic,
} from "./traffic.ts";

test("responses are added up by route, service and version", () => {
  const counts = {
    statuses: [0, 7, 0, 1, 2],
    latencies: noTraffic.latencies.with(1, 10),
    totalMs: 80,
  };
  const first = { route: "a.test", serviceId: "web", isCanary: false, counts };
  const totals = new Map<string, RouteTraffic>();
  for (const changed of [{}, {}, { isCanary: true }, { route: "a.test/x" }, { serviceId: "" }])
    accumulate(totals, { ...first, ...changed });
  const all = [...totals.values()].map((item) => item.counts);
  expect(all.map(countResponses)).toEqual([20, 10, 10, 10]);
  expect(all.map(countErrors)).toEqual([4, 2, 2, 2]);
  expect(all[0]).toMatchObject({ latencies: noTraffic.latencies.with(1, 20), totalMs: 160 });
});

test.each([
  [0, 10],
  [0.9, 10],
  [0.95, 500],
  [1, Number.POSITIVE_INFINITY],
])("the quantile %d is the bound %d", (share, bound) => {
  const latencies = noTraffic.latencies.with(1, 90).with(6, 9).with(-1, 1);
  expect(latencyQuantileMs({ ...noTraffic, latencies }, share)).toBe(bound);
  expect(latencyQuantileMs(noTraffic, share)).toBeNull();
});
