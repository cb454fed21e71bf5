/**
 * Tests that `docker update` changes only the requested settings and rejects conflicting ones. Each
 * case applies a change to a container's limits.
 */
import { expect, test } from "vitest";
import type { ResourceChange } from "../../backend/containers.ts";
import type { HostResources } from "../../model/host-config.ts";
import type { Limits } from "../../model/resources.ts";
import { aHostConfig, someHostResources } from "../../model/testing/host-config.ts";
import { computeResourceUpdate } from "./resource-update.ts";

const nothing: ResourceChange = {
  memoryBytes: null,
  memoryReservationBytes: null,
  memorySwapBytes: null,
  nanoCpus: null,
  cpuShares: null,
  cpuQuota: null,
  cpuPeriod: null,
  cpus: null,
  pids: null,
};
function update(
  change: Partial<ResourceChange>,
  limits: Partial<Limits> = {},
  resources: Partial<HostResources> = {},
) {
  const container = {
    id: "c",
    limits: { memoryBytes: 0, nanoCpus: 0, pids: 0, ...limits },
    host: aHostConfig({ resources: someHostResources(resources) }),
  };
  return computeResourceUpdate(container, { ...nothing, ...change });
}

test("a memory limit below the configured swap limit keeps that swap limit", () => {
  const { container, resources } = update({ memoryBytes: 150 }, { memoryBytes: 100 });
  expect(resources.memory).toEqual({ limit: 150, reservation: null, swap: 200 });
  expect(container.limits.memoryBytes).toBe(150);
  expect(container.host?.resources.memorySwapBytes).toBe(200);
});

test.each([
  [{}, 600],
  [{ memorySwapBytes: -1 }, -1],
])("setting the first memory limit with %j results in the swap limit %i", (resources, swap) => {
  const changed = update({ memoryBytes: 300 }, {}, resources);
  expect(changed.resources.memory).toEqual({ limit: 300, reservation: null, swap });
});

test("unspecified limits are unchanged", () => {
  const { container, resources } = update({ cpuShares: 512, pids: -1 }, { pids: 9 });
  expect(resources).toEqual({
    memory: null,
    cpu: { shares: 512, quota: null, period: null, cpus: null },
    pids: { limit: -1 },
  });
  expect(container.limits.pids).toBe(0);
  expect(container.host?.resources).toMatchObject({ cpuShares: 512, memorySwapBytes: 0 });
});

test("updates the other limits", () => {
  const { container, resources } = update({ blockWeight: 300, memoryNodes: "0", cpus: "1" });
  expect(resources).toMatchObject({ cpu: { cpus: "1", mems: "0" }, blockIO: { weight: 300 } });
  expect(container.host?.resources).toMatchObject({ cpusetMems: "0", blockWeight: 300 });
});

test("updates the restart policy", () => {
  const restart = { name: "on-failure", maximumRetryCount: 4 } as const;
  expect(update({ restart }).container.host?.restart).toEqual(restart);
  const container = { id: "c", limits: { memoryBytes: 0, nanoCpus: 0, pids: 0 } };
  const host = aHostConfig({ autoRemove: true });
  expect(() => computeResourceUpdate({ ...container, host }, { ...nothing, restart })).toThrow(
    "Cannot update container c: Restart policy cannot be updated because AutoRemove is enabled",
  );
});

test("updates a task's container, whose record has no host config", () => {
  const limits = { memoryBytes: 100, nanoCpus: 0, pids: 0 };
  const { container } = computeResourceUpdate({ id: "c", limits }, { ...nothing, nanoCpus: 5 });
  expect(container).toEqual({ limits: { ...limits, nanoCpus: 5 } });
});

test.each<[Partial<ResourceChange>, Partial<Limits>, Partial<HostResources>, string]>([
  [{ memoryBytes: 300 }, { memoryBytes: 100 }, {}, "Memory limit should be smaller than already"],
  [{ nanoCpus: 1 }, {}, { cpuPeriod: 1 }, "Nano CPUs cannot be updated as CPU Period"],
  [{ nanoCpus: 1 }, {}, { cpuQuota: 1 }, "Nano CPUs cannot be updated as CPU Quota"],
  [{ cpuPeriod: 1 }, { nanoCpus: 1 }, {}, "CPU Period cannot be updated as NanoCPUs"],
  [{ cpuQuota: 1 }, { nanoCpus: 1 }, {}, "CPU Quota cannot be updated as NanoCPUs"],
])("%j conflicts with %j and %j", (change, limits, resources, message) => {
  expect(() => update(change, limits, resources)).toThrow(message);
});
