import { expect, test } from "vitest";
import { clampToRange, readScalePolicy, scaleWarnings } from "./scale-policy.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import { aMount, aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import { validateServiceSpec } from "./validate.ts";

/** Returns a spec with the range, and the other labels named by what follows `shoal.scale.`. */
function scaled(range: string | null, options: Labels, fields: Partial<ServiceSpec> = {}) {
  const entries = Object.entries(options).map(([name, text]) => [`shoal.scale.${name}`, text]);
  const labels = { ...(range && { "shoal.scale": range }), ...Object.fromEntries(entries) };
  return aServiceSpec("web", { ...fields, labels: { ...labels, ...fields.labels } });
}

function withVolume(source: string, labels: Labels = {}, readOnly = false): Partial<ServiceSpec> {
  const volume = { labels, noCopy: false, subpath: "", driver: null };
  const task = aTaskSpec();
  const mounts = [aMount({ kind: "volume", source, volume, readOnly })];
  return { task: { ...task, container: { ...task.container, mounts } } };
}

const cpu = { cpu: "0.5" };
const queue = { queue: "http://shop_stats:9000/depth?of=mail", "per-task": "30" };
const onOverlay = { task: aTaskSpec({ networks: [{ target: "net", aliases: [] }] }) };
const exclusive = { labels: { "shoal.exclusive": "wait" } };

test("readScalePolicy converts the targets, and fills in the defaults", () => {
  const task = aTaskSpec({ reservations: { nanoCpus: 5e8, memoryBytes: 0 } });
  expect(
    readScalePolicy(scaled("2-10", { cpu: "50%", connections: "100", ...queue }, { task })),
  ).toEqual({
    min: 2,
    max: 10,
    targets: [
      { metric: "cpu", perTask: 0.25 },
      { metric: "connections", perTask: 100 },
      { metric: "queue", perTask: 30 },
    ],
    queue: { host: "shop_stats", port: 9000, path: "/depth?of=mail" },
    downAfterMs: 300_000,
    idleMs: 900_000,
    ignored: { subnets: [], paths: [], agents: [] },
  });
  expect(readScalePolicy(scaled("0-1", { ignore: "10.0.0.1, 2001:db8::/32" }))).toMatchObject({
    ignored: { subnets: ["10.0.0.1/32", "2001:db8::/32"] },
  });
  expect(readScalePolicy(scaled(null, {}))).toBeNull();
  expect(readScalePolicy(scaled("many", {}))).toBeNull();
});

test("clampToRange never returns 0", () => {
  expect([0, 2, 9].map((count) => clampToRange(count, { min: 0, max: 4 }))).toEqual([1, 2, 4]);
  expect(clampToRange(1, { min: 3, max: 4 })).toBe(3);
});

test.each([
  scaled(
    "0-1",
    { idle: "1h" },
    { ...withVolume("db"), labels: { ...exclusive.labels, "shoal.http": "a.test:80" } },
  ),
  scaled("3-3", {}),
  scaled("3-3", cpu),
  scaled("1-4", { requests: "0.5" }, { labels: { "shoal.http": "example.com:80" } }),
  scaled("1-4", cpu, withVolume("data", {}, true)),
  scaled("1-4", cpu, withVolume("data-{{.Task.Slot}}")),
  scaled("1-4", cpu, withVolume("cache", { "shoal.volume.writers": "many" })),
  scaled("2-4", cpu, exclusive),
])("the labels $labels are accepted", (spec) => {
  expect(() => validateServiceSpec(spec)).not.toThrow();
});

test.each<readonly [string, ServiceSpec]>([
  ...["5", "5-2", "0-0", "1-10001", "-1-2", "1-2\n"].map(
    (text) => ["expected MIN-MAX", scaled(text, cpu)] as const,
  ),
  ["expected a percentage", scaled("1-4", { cpu: "0%" })],
  ["expected a number", scaled("1-4", { connections: "1e3" })],
  ["expected a duration from 10s", scaled("1-4", { ...cpu, "down-after": "1s" })],
  ["expected http://", scaled("1-4", { ...queue, queue: "https://stats/depth" })],
  ["expected http://", scaled("1-4", { ...queue, queue: "http://stats/a b" })],
  ["expected http://", scaled("1-4", { ...queue, queue: "http://user@stats/" })],
  ["it requires shoal.scale;", scaled(null, cpu)],
  ["needs a metric", scaled("0-2", {})],
  ["the mode global", scaled("1-4", cpu, { mode: { kind: "global" } })],
  ["refers to the CPU reservation", scaled("1-4", { cpu: "70%" })],
  ["requires shoal.http", scaled("1-4", { requests: "5" })],
  ["dnsrr", scaled("1-4", { connections: "5" }, { ...onOverlay, endpointMode: "dnsrr" })],
  ["neither an overlay network", scaled("1-4", { connections: "5" })],
  ["needs an overlay network", scaled("1-4", queue)],
  ["requires shoal.scale.per-task", scaled("1-4", { queue: queue.queue }, onOverlay)],
  ["requires shoal.scale.queue", scaled("1-4", { ...cpu, "per-task": "3" })],
  ["cannot wake", scaled("0-4", queue, onOverlay)],
  ["would write to volume data", scaled("1-4", cpu, withVolume("data"))],
  ["shoal.exclusive protects", scaled("1-4", cpu, exclusive)],
])("a refusal says: %s", (reason, spec) => {
  expect(() => validateServiceSpec(spec)).toThrow(reason);
});

test.each([
  ["4", []],
  ["70%", []],
  ["70", [expect.stringContaining("write 70%")]],
])("the warnings for the CPU target %s", (text, warnings) => {
  expect(scaleWarnings(scaled("1-4", { cpu: text }))).toEqual(warnings);
});

test.each([
  ["0-4", []],
  ["1-4", ["shoal.scale.idle has no effect while the minimum of shoal.scale is above 0"]],
  ["0-1", ["shoal.scale.cpu has no effect while the maximum of shoal.scale is 1"]],
])("the same labels are accepted with the range %s", (range, warnings) => {
  const spec = scaled(range, { ...cpu, idle: "1h" }, onOverlay);
  expect(() => validateServiceSpec(spec)).not.toThrow();
  expect(scaleWarnings(spec)).toEqual(warnings);
});
