/**
 * Tests that a limit without its cgroup controller is discarded with a warning, and that all other
 * limits are kept.
 */
import { expect, test } from "vitest";
import { fullCgroupSupport } from "../../model/cgroup-support.ts";
import { someHostResources } from "../../model/testing/host-config.ts";
import { buildInitialResources } from "../oci/resources.ts";
import { checkNanoCpus, supportedLimits } from "./unsupported-limits.ts";

const limits = { memoryBytes: 64_000_000, nanoCpus: 500_000_000, pids: 20 };
const resources = someHostResources({
  memoryReservationBytes: 32_000_000,
  memorySwapBytes: 100_000_000,
  cpuShares: 512,
  cpusetCpus: "0",
});
const full = buildInitialResources(limits, resources, null);

test.each([
  [{}, {}, []],
  [{ memory: false, swap: false }, { memory: null }, ["memory limit", "memory soft limit"]],
  [{ swap: false }, { memory: { ...full.memory, swap: -1 } }, ["swap limit"]],
  [{ pids: false }, { pids: null }, ["PIDs limit"]],
  [{ cpuShares: false }, { cpu: { ...full.cpu, shares: null } }, ["CPU shares"]],
  [{ cpuQuota: false }, { cpu: { ...full.cpu, quota: null, period: null } }, ["CPU CFS"]],
  [{ cpuset: false }, { cpu: { ...full.cpu, cpus: null } }, ["cpuset"]],
])("a container on a host with %j", (missing, changed, warnings: string[]) => {
  const kept = supportedLimits(limits, resources, { ...fullCgroupSupport, ...missing });
  expect(buildInitialResources(kept.limits, kept.resources, null)).toEqual({ ...full, ...changed });
  expect(kept.warnings).toEqual(warnings.map((text) => expect.stringContaining(`support ${text}`)));
});

test("a task loses its swap limit and swappiness together with its memory limit", () => {
  const support = { ...fullCgroupSupport, memory: false, swap: false };
  const kept = supportedLimits({ ...limits, swapBytes: 1_000, swappiness: 0 }, null, support);
  expect(buildInitialResources(kept.limits, null, null)).toMatchObject({
    memory: null,
    pids: { limit: 20 },
  });
  expect(kept.warnings).toHaveLength(2);
});

test("--cpus is refused only without the CFS quota", () => {
  const support = { ...fullCgroupSupport, cpuQuota: false };
  expect(() => checkNanoCpus(1e9, support)).toThrow("NanoCPUs can not be set");
  expect(() => checkNanoCpus(0, support)).not.toThrow();
  expect(() => checkNanoCpus(1e9, fullCgroupSupport)).not.toThrow();
});
