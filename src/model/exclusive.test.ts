import { expect, test } from "vitest";
import { defaultUpdate } from "./defaults.ts";
import { leaseDurationMs } from "./exclusive.ts";
import { usesStartFirstOnShutdown } from "./placement-labels.ts";
import type { ServiceSpec } from "./service.ts";
import { aTaskSpec } from "./testing/rows.ts";
import { validateServiceSpec } from "./validate.ts";

function specWith(value: string, changed: Partial<ServiceSpec> = {}): ServiceSpec {
  return {
    name: "db",
    mode: { kind: "replicated", replicas: 2 },
    task: aTaskSpec(),
    update: null,
    rollback: null,
    endpointMode: null,
    ports: [],
    ...changed,
    labels: { "shoal.exclusive": value, ...changed.labels },
  };
}

test.for<[string, number | null]>([
  ["wait", null],
  ["10s", 10_000],
  ["1m30s", 90_000],
  ["1h", 3_600_000],
])("shoal.exclusive=%s is valid", ([value, leaseMs]) => {
  const spec = specWith(value);
  validateServiceSpec(spec);
  expect(leaseDurationMs(spec.labels)).toBe(leaseMs);
  expect(usesStartFirstOnShutdown(spec)).toBe(false);
});

test.for(["", "true", "30", "9s", "61m", "-30s"])("shoal.exclusive=%s is invalid", (value) => {
  expect(() => validateServiceSpec(specWith(value))).toThrow("a lease from 10s to 1h");
});

const startFirst = { ...defaultUpdate, order: "start-first" } as const;

test.for<[string, Partial<ServiceSpec>]>([
  ["mode global", { mode: { kind: "global" } }],
  ["mode global-job", { mode: { kind: "global-job" } }],
  [
    "mode replicated-job",
    { mode: { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } },
  ],
  ["update order start-first", { update: startFirst }],
  ["rollback order start-first", { rollback: startFirst }],
  ["shoal.drain=start-first", { labels: { "shoal.drain": "start-first" } }],
  ["shoal.rebalance=auto", { labels: { "shoal.rebalance": "auto" } }],
])("an exclusive service cannot have the %s", ([message, changed]) => {
  expect(() => validateServiceSpec(specWith("wait", changed))).toThrow(message);
});
