/** Quotas that all stacks with a prefix share, against the real controllers. */

import { expect, test, vi } from "vitest";
import { sleep } from "../../../lib/clock.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { aDescription } from "../../../model/testing/rows.ts";
import { updateRow } from "../../../store/actions.ts";
import { withReplicas } from "../../scaling/model/count.ts";
import {
  defineStack,
  noOptions,
  StackFixture,
} from "../../stacks/backend/testing/stack-fixture.ts";
import { findQuotaExcess } from "../control/quotas.ts";

const plain = (replicas: number) => `services: {web: {image: a, deploy: {replicas: ${replicas}}}}`;
const sleepy = `services:
  web: {image: a, depends_on: [db], deploy: {labels: {shoal.scale: 0-1}}}
  db: {image: a, deploy: {labels: {shoal.scale: 0-1}}}`;

class Swarm extends StackFixture {
  async deployAs(name: string, text: string, backend = this.backend): Promise<void> {
    await backend.stacks.deploy(defineStack(text, false, name), noOptions);
    await this.cluster.clock.advance(5_000);
  }

  /** Writes what the leader writes when services fall asleep or a client wakes them. */
  async setAsleep(isAsleep: boolean, ...names: readonly string[]): Promise<void> {
    for (const service of names.map((name) => this.service(name))) {
      const { specVersion } = service;
      const sleep = {
        id: "s",
        phase: "asleep",
        since: this.cluster.clock.now(),
        specVersion,
      } as const;
      this.cluster.proposer.commit([
        updateRow("services", service, { sleep: isAsleep ? sleep : null }),
      ]);
    }
    await this.cluster.clock.advance(5_000);
  }

  async addSleeping(...stacks: readonly string[]): Promise<void> {
    for (const stack of stacks) {
      await this.deployAs(stack, sleepy);
      await this.setAsleep(true, `${stack}_web`, `${stack}_db`);
    }
  }

  running(): readonly string[] {
    const tasks = this.liveTasks().filter(({ status }) => status.state === "running");
    return tasks.map(({ serviceName }) => serviceName).sort();
  }

  async usage(backend = this.backend): Promise<Record<string, number>> {
    const quotas = await backend.quotas.list();
    return Object.fromEntries(quotas.map(({ quota, usage }) => [quota.stack, usage.tasks]));
  }
}

async function start(tasks: number): Promise<Swarm> {
  const swarm = new Swarm();
  await swarm.backend.quotas.set("pr-*", { tasks });
  return swarm;
}

test("a stack must fit its own quota and those of all patterns", async () => {
  const swarm = await start(4);
  await swarm.backend.quotas.set("pr-1", { tasks: 2 });
  await swarm.backend.quotas.set("*", { tasks: 8 });
  await expect(swarm.deployAs("pr-1", plain(3))).rejects.toThrow("pr-1 would exceed its quota");
  await swarm.deployAs("pr-1", plain(2));
  await expect(swarm.deployAs("pr-2", plain(3))).rejects.toThrow(
    "stack pr-2 would exceed the quota of pr-*: its stacks that are awake would use 5 tasks, and the quota is 4 tasks",
  );
  await swarm.deployAs("shop", plain(5));
  await expect(swarm.deployAs("pr-2", plain(2))).rejects.toThrow("the quota of *:");
  await swarm.deployAs("pr-2", plain(1));
  expect(await swarm.usage()).toEqual({ "*": 8, "pr-*": 3, "pr-1": 2 });
  expect(swarm.running()).toHaveLength(8);
});

test("concurrent deployments cannot use the same remainder", async () => {
  const swarm = await start(5);
  const deployments = [1, 2, 3, 4, 5, 6, 7, 8].map((number) =>
    swarm.backend.stacks.deploy(defineStack(plain(1), false, `pr-${number}`), noOptions),
  );
  const results = await Promise.all(deployments.map((one) => one.then(() => "deployed", String)));
  expect(results.filter((result) => !result.includes("would exceed"))).toEqual(
    Array(5).fill("deployed"),
  );
});

test("the maximum of a range counts, a memory quota needs limits, and a rollback needs room", async () => {
  const swarm = await start(4);
  const scaled =
    "services: {web: {image: a, deploy: {labels: {shoal.scale: 1-3, shoal.scale.cpu: '0.5'}}}}";
  await swarm.deployAs("pr-1", scaled);
  await swarm.deployAs("pr-2", plain(1));
  const service = swarm.service("pr-2_web");
  expect(findQuotaExcess(swarm.cluster.store.view(), service, withReplicas(service.spec, 2))).toBe(
    "the stacks pr-* would use 5 tasks, and their quota is 4 tasks",
  );
  await swarm.backend.quotas.set("pr-*", { tasks: null, memoryBytes: 1e9 });
  await expect(swarm.deployAs("pr-3", plain(1))).rejects.toThrow(
    "the stacks pr-* have a memory quota",
  );
});

test("sleeping stacks cost nothing, and wake as a whole when there is room", async () => {
  const swarm = await start(3);
  await swarm.addSleeping("pr-1", "pr-2", "pr-3");
  expect(await swarm.usage()).toEqual({ "pr-*": 0 });
  await swarm.setAsleep(false, "pr-1_web");
  await swarm.setAsleep(false, "pr-2_web", "pr-3_web");
  expect(swarm.running()).toEqual(["pr-1_db", "pr-1_web"]);
  const waiting = swarm.liveTasks().find(({ serviceName }) => serviceName === "pr-2_web");
  expect(waiting?.status.error).toContain("the task starts when another one sleeps");
  await swarm.setAsleep(true, "pr-1_web");
  expect(swarm.running()).toEqual(["pr-1_db"]);
  await swarm.setAsleep(true, "pr-1_db");
  expect(swarm.running().map((name) => name.slice(0, 4))).toEqual(
    Array(2).fill(expect.stringMatching(/pr-[23]/)),
  );
  await swarm.backend.quotas.set("pr-*", { tasks: 4 });
  await swarm.settle();
  expect(swarm.running()).toEqual(["pr-2_db", "pr-2_web", "pr-3_db", "pr-3_web"]);
});

test("an update of a sleeping stack waits for room, and a failed task keeps its room", async () => {
  const swarm = await start(2);
  await swarm.addSleeping("pr-1");
  await swarm.deployAs("pr-2", sleepy);
  await swarm.deployAs("pr-1", sleepy.replaceAll("image: a", "image: b"));
  for (const task of swarm.liveTasks().filter(({ status }) => status.state === "running")) {
    const status = { ...task.status, state: "failed" } as const;
    swarm.cluster.proposer.commit([updateRow("tasks", task, { status })]);
  }
  await swarm.settle();
  expect(swarm.running()).toEqual(["pr-2_db", "pr-2_web"]);
  for (const name of ["pr-2_web", "pr-2_db"]) await swarm.backend.services.remove(name);
  await swarm.settle();
  expect(swarm.running()).toEqual(["pr-1_db", "pr-1_web"]);
});

test("a sleeping stack counts its services that never sleep, and all of them in its own quota", async () => {
  const swarm = await start(9);
  await swarm.backend.quotas.set("pr-1", { tasks: 9 });
  await swarm.deployAs(
    "pr-1",
    `${sleepy}\n  cache: {image: a}\n  seed: {image: a, deploy: {mode: replicated-job}}`,
  );
  await swarm.setAsleep(true, "pr-1_web", "pr-1_db");
  expect(await swarm.usage()).toEqual({ "pr-*": 1, "pr-1": 4 });
});

test("a deployer sees the sums of its patterns, and no other stack", async () => {
  const swarm = await start(3);
  for (const name of ["blog-*", "pr-hidden"]) await swarm.backend.quotas.set(name, { tasks: 5 });
  await swarm.deployAs("pr-hidden", plain(2));
  const rights = { stacks: ["pr-1*"], shares: [], ports: [], grants: ["managers"] };
  const backend = swarm.addUser({ name: "ci", role: "deployer", ...rights });
  expect(await swarm.usage(backend)).toEqual({ "pr-*": 2 });
  const refusal = await swarm.deployAs("pr-1", plain(2), backend).catch(String);
  expect(refusal).toContain("would use 4 tasks");
  expect(refusal).not.toContain("hidden");
});

test("a pattern is checked when it is set", async () => {
  const swarm = new Swarm();
  const set = (name: string) => swarm.backend.quotas.set(name, { tasks: 1 });
  await expect(set("pr-*-x")).rejects.toThrow("optionally followed by *");
  expect((await set("pr-*")).join()).toContain("no stack matches pr-*");
  await swarm.backend.quotas.remove("pr-*");
  for (const name of ["pr-1", "pr-2"]) await swarm.deployAs(name, plain(1));
  expect((await set("pr-*")).join()).toContain("the stacks pr-* already use 2 tasks");
  const description = aDescription({ featureLevel: featureLevels.previews - 1 });
  swarm.cluster.setNode("n1", { description, manager: { raftId: "r", address: "192.0.2.2:2377" } });
  await expect(set("x*")).rejects.toThrow("does not support quotas for a pattern");
});

test.for([false, true])(
  "a stack whose first migration has failed takes no room (atomic: %s)",
  async (isAtomic) => {
    const swarm = await start(2);
    const deploy = async (state: "failed" | "complete") => {
      swarm.cluster.plan = {
        ...swarm.cluster.plan,
        end: ({ oneOff }) => (oneOff?.kind === "step" ? { afterMs: 500, state } : null),
      };
      const file = sleepy.replace(
        "image: a,",
        `image: ${state}, pre_start: [{command: [migrate]}],`,
      );
      const options = { ...noOptions, ...(isAtomic && { atomic: { wantsBackup: false } }) };
      await swarm.backend.stacks.deploy(defineStack(file, false, "pr-1"), options);
      await swarm.cluster.clock.advance(30_000);
    };
    await deploy("failed");
    await swarm.setAsleep(true, "pr-1_db");
    expect(await swarm.usage()).toEqual({ "pr-*": 0 });
    await swarm.deployAs("pr-2", sleepy);
    await deploy("complete");
    expect(swarm.running()).toEqual(["pr-2_db", "pr-2_web"]);
    await swarm.setAsleep(true, "pr-2_web", "pr-2_db");
    expect(swarm.running()).toEqual(["pr-1_db", "pr-1_web"]);
  },
);

test("30 deployments at once all succeed, although each needs the quota and the next subnet", async () => {
  const swarm = await start(30);
  const { clock, proposer } = swarm.cluster;
  const { propose } = proposer;
  vi.spyOn(proposer, "propose").mockImplementation(async (groups) => {
    await sleep(clock, 20);
    return await propose(groups);
  });
  const results: string[] = [];
  for (let number = 0; number < 30; number++) {
    void swarm.backend.stacks
      .deploy(defineStack(plain(1), false, `pr-${number}`), noOptions)
      .then(() => "deployed", String)
      .then((result) => results.push(result));
  }
  while (results.length < 30) {
    await new Promise(setImmediate);
    await clock.advance(20);
  }
  expect(results).toEqual(Array(30).fill("deployed"));
});
