/** Runs the real controllers, and checks that no sequence of updates takes a deployer beyond its rights. */
import { describe, expect, test } from "vitest";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import {
  defineStack,
  noOptions,
  StackFixture,
} from "../../stacks/backend/testing/stack-fixture.ts";
import type { UserSpec } from "../model/user.ts";

const ana: UserSpec = {
  name: "ana",
  role: "deployer",
  stacks: ["st"],
  shares: [],
  ports: [],
  grants: ["managers"],
};
const file = (services: Readonly<Record<string, string>>) =>
  `services:\n${Object.entries(services)
    .map(([name, keys]) => `  ${name}: {${keys}}`)
    .join("\n")}`;
const sized = (replicas: number, cpus: number, keys = "", image = "a") =>
  `image: ${image}, deploy: {replicas: ${replicas}, resources: {limits: {cpus: '${cpus}'}}, ${keys}}`;
const scale =
  (replicas: number) =>
  (spec: ServiceSpec): ServiceSpec => ({ ...spec, mode: { kind: "replicated", replicas } });
const slow = "update_config: {delay: 5m}";
const rollsBack = "update_config: {failure_action: rollback}";

/** Deploys the services under a quota of 4 CPUs. Tasks with the image `bad` fail. */
async function start(services: Readonly<Record<string, string>>) {
  const swarm = new StackFixture();
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ spec }) =>
      spec.container.image.startsWith("bad") ? { afterMs: 0, state: "failed" } : null,
  };
  await swarm.deploy(file(services));
  await swarm.backend.quotas.set("st", { nanoCpus: 4e9 });
  const { store } = swarm.cluster;
  const runningCpus = () =>
    [...store.view().table("tasks").by("state", "running")].reduce(
      (sum, { spec }) => sum + (spec.limits?.nanoCpus ?? 0) / 1e9,
      0,
    );
  const peak = { cpus: 0 };
  store.watch(() => {
    peak.cpus = Math.max(peak.cpus, runningCpus());
  });
  return { swarm, peak, runningCpus, finish: () => swarm.cluster.clock.advance(30 * 60_000) };
}

describe("a quota", () => {
  test("counts the old tasks of a paused update until it has finished", async () => {
    const { swarm, peak, finish } = await start({ a: sized(4, 1), b: sized(0, 1) });
    await swarm.deploy(file({ a: sized(4, 0.25, slow), b: sized(0, 1) }));
    await swarm.backend.services.controlRollout("st_a", "pause");
    const refusal = "the old tasks of st_a count until they are replaced";
    await expect(swarm.update("st_b", scale(3))).rejects.toThrow(refusal);
    await expect(swarm.update("st_a", scale(16))).rejects.toThrow(refusal);
    await expect(swarm.plan(file({ b: sized(3, 1) }))).rejects.toThrow(refusal);
    await expect(swarm.deploy(file({ b: sized(3, 1) }))).rejects.toThrow(refusal);
    expect((await swarm.backend.quotas.list())[0]?.usage.nanoCpus).toBe(3.25e9);
    await swarm.backend.services.controlRollout("st_a", "resume");
    await finish();
    await swarm.update("st_b", scale(3));
    expect(peak.cpus).toBe(4);
  });

  test.each([
    ["moves CPUs to another service", { a: sized(4, 0.25, slow), b: sized(3, 1) }],
    ["trades large tasks for small ones", { a: sized(16, 0.25, "update_config: {delay: 1m}") }],
    ["replaces a service", { c: sized(4, 1) }],
  ])("delays the new tasks of a deployment that %s", async (_name, services) => {
    const { swarm, peak, runningCpus, finish } = await start({ a: sized(4, 1) });
    swarm.cluster.plan = { ...healthyPlan, stopMs: () => 70_000 };
    await swarm.deploy(file(services), true);
    expect(
      swarm
        .liveTasks()
        .map(({ status }) => status.error)
        .join(),
    ).toContain("the quota of stack st is 4 CPUs");
    await finish();
    expect([peak.cpus, runningCpus()]).toEqual([4, 4]);
    for (const { updateStatus } of await swarm.backend.services.list()) {
      expect(updateStatus?.state ?? "completed").toBe("completed");
    }
  });

  test("holds through repeated updates, and releases the tasks when it is raised", async () => {
    const { swarm, peak, runningCpus } = await start({ a: sized(2, 2) });
    for (const replicas of [4, 8, 16])
      await swarm.deploy(file({ a: sized(replicas, 4 / replicas, slow) }));
    expect(peak.cpus).toBe(4);
    await swarm.backend.quotas.set("st", { nanoCpus: 100e9 });
    await swarm.settle();
    expect(swarm.cluster.running(swarm.service("st_a").id)).toHaveLength(16);
    expect(runningCpus()).toBeGreaterThanOrEqual(4);
  });

  test("holds while canaries are held", async () => {
    const canary = "labels: {shoal.canary: '1'}";
    const { swarm, peak } = await start({ a: sized(3, 1, canary), b: sized(0, 1) });
    for (const cpus of [0.5, 0.25]) await swarm.deploy(file({ a: sized(3, cpus, canary) }));
    expect(swarm.service("st_a").canary?.phase).toBe("holding");
    await expect(swarm.update("st_a", scale(4))).rejects.toThrow("would exceed its quota");
    await expect(swarm.deploy(file({ b: sized(1, 1) }))).rejects.toThrow("would exceed its quota");
    expect(peak.cpus).toBeLessThanOrEqual(4);
  });

  test("that is full allows a start-first update one additional task", async () => {
    const startFirst = "update_config: {order: start-first, parallelism: 0}";
    const { swarm, peak } = await start({ a: sized(4, 1) });
    await swarm.deploy(file({ a: sized(4, 1, startFirst, "b") }));
    expect([swarm.service("st_a").updateStatus?.state, peak.cpus]).toEqual(["completed", 5]);
  });

  test.each(["stop-first", "start-first"])(
    "that was lowered blocks neither a %s update nor a failover",
    async (order) => {
      const { swarm, runningCpus, finish } = await start({ a: sized(4, 2) });
      await swarm.deploy(file({ a: sized(4, 1.5, `update_config: {order: ${order}, delay: 2m}`) }));
      swarm.cluster.setNode("n1", { state: "down" });
      await swarm.settle();
      expect(swarm.liveTasks().filter(({ status }) => status.state !== "running")).toEqual([]);
      swarm.cluster.setNode("n1", { state: "ready" });
      await finish();
      expect([swarm.service("st_a").updateStatus?.state, runningCpus()]).toEqual(["completed", 6]);
    },
  );

  test("pauses a failed update whose rollback has no room any more", async () => {
    const { swarm, peak } = await start({ a: sized(4, 1) });
    await swarm.deploy(file({ a: sized(1, 1, rollsBack, "bad"), b: sized(3, 1) }));
    expect(swarm.service("st_a").updateStatus).toMatchObject({
      state: "paused",
      message: expect.stringContaining("make room and run"),
    });
    await swarm.update("st_b", scale(0));
    await rollBack(swarm);
    expect([swarm.cluster.running(swarm.service("st_a").id).length, peak.cpus]).toEqual([4, 4]);
  });
});

async function rollBack(swarm: StackFixture): Promise<void> {
  const { meta } = swarm.service("st_a");
  await swarm.backend.services.update("st_a", meta.version, null, {
    rollback: true,
    registryAuthFrom: "spec",
  });
  await swarm.settle();
}

describe.each([
  ["an automatic rollback", rollsBack],
  ["an automatic abort of canaries", "labels: {shoal.canary: '1'}"],
])("%s", (_name, keys) => {
  const bind = "volumes: ['/srv:/srv'], ";
  /** An admin deploys the service, and then `user` deploys an image that fails. */
  async function fail(user: UserSpec, adminKeys: string) {
    const { swarm } = await start({ a: adminKeys + sized(1, 1, keys) });
    const { stacks } = swarm.addUser(user);
    const deploy = async (image: string) => {
      await stacks.deploy(defineStack(file({ a: sized(1, 1, keys, image) })), noOptions);
      await swarm.settle();
    };
    await deploy("bad");
    return { swarm, deploy, image: () => swarm.service("st_a").spec.task.container.image };
  }

  test.each([
    ["ordinary settings for a deployer", ana, ""],
    [
      "a bind mount for a deployer with the grant",
      { ...ana, grants: ["managers", "bind:/srv"] },
      bind,
    ],
    ["a bind mount for an admin", { ...ana, role: "admin" as const }, bind],
  ])("restores %s", async (_case, user, adminKeys) => {
    const { swarm, image } = await fail(user, adminKeys);
    expect([swarm.service("st_a").updateStatus?.state, image()]).toEqual([
      "rollback_completed",
      "a:latest",
    ]);
  });

  test.each(["the admin rolls back", "the deployer deploys again"])(
    "does not restore an admin's bind mount, until %s",
    async (way) => {
      const { swarm, deploy, image } = await fail(ana, bind);
      const { updateStatus, spec } = swarm.service("st_a");
      expect([updateStatus?.state, spec.task.container.mounts]).toEqual(["paused", []]);
      expect(updateStatus?.message).toContain(
        "user ana may not deploy the previous spec (missing: grant bind)",
      );
      await (way === "the admin rolls back" ? rollBack(swarm) : deploy("good"));
      expect(image()).toBe(way === "the admin rolls back" ? "a:latest" : "good:latest");
      const running = swarm.cluster.running(swarm.service("st_a").id);
      expect(running.map((task) => task.spec.container.image)).toContain(image());
    },
  );
});
