/** A version that has waited in vain for the release steps or the job of a dependency. */

import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { rollBackService, updateService } from "../../../manager/control/services.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack } from "./testing/stack-fixture.ts";

const web = (image: string, step: string, name = "web") =>
  `${name}: {image: '${image}', pre_start: [{command: [${step}]}]}`;
const worker = (image: string, deploy = "replicas: 1", awaited = "web") =>
  `worker: {image: '${image}', deploy: {${deploy}, labels: {shoal.depends_on: '${awaited}'}}}`;
const job = (image: string) =>
  `migrate: {image: '${image}', deploy: {mode: replicated-job, restart_policy: {condition: none}}}`;
const file = (...services: string[]) => `services: {${services.join(", ")}}`;

const scaleTo = (replicas: number) => (spec: ServiceSpec) =>
  ({ ...spec, mode: { kind: "replicated", replicas } }) as const;
const relabel = (spec: ServiceSpec) => ({ ...spec, labels: { ...spec.labels, team: "data" } });
const force = (spec: ServiceSpec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } });
const starts = (stack: ReleaseFixture) =>
  stack.events.filter((one) => one.startsWith("start st_worker"));

async function afterFailedSteps(dependent = worker("app:2")): Promise<ReleaseFixture> {
  const stack = new ReleaseFixture();
  await stack.deploy(file(web("app:1", "migrate")));
  await stack.deploy(file(web("app:2", "broken"), dependent));
  expect(stack.images("st_web")).toEqual(["app:1"]);
  return stack;
}

/** Updates each service in this order, as `docker stack deploy` does in any order. */
async function deployWithDocker(stack: ReleaseFixture, text: string, order: readonly string[]) {
  for (const name of order) {
    const spec = defineStack(text).services.find((one) => one.name === `st_${name}`);
    await stack.update(`st_${name}`, (current) => spec ?? current);
  }
}

describe("a new service whose dependency's steps have failed", () => {
  test.each([
    ["it is scaled", "st_worker", scaleTo(2)],
    ["it is scaled to the same count", "st_worker", scaleTo(1)],
    ["it is relabelled", "st_worker", relabel],
    ["it is restarted", "st_worker", force],
    ["the dependency is scaled", "st_web", scaleTo(2)],
    ["the dependency is relabelled", "st_web", relabel],
  ])("keeps waiting when %s", async (_, name, change) => {
    const stack = await afterFailedSteps();
    await stack.update(name, change);
    await stack.update("st_worker", scaleTo(3));
    expect(starts(stack)).toEqual([]);
    const [view, now] = [stack.cluster.store.view(), stack.cluster.clock.now()];
    expect(runToCompletion(assessService(stack.service("st_worker"), view, now))).toMatchObject({
      state: "update-failed",
      error: "update paused due to failure of the release of service st_web",
      advice: expect.stringContaining("deploy both services again"),
    });
    expect(stack.service("st_web").failedSteps).toBeNull();
  });

  test.each([0, 1])(
    "keeps waiting if it was changed during the steps (%i replicas)",
    async (count) => {
      const stack = new ReleaseFixture();
      await stack.deploy(file(web("app:1", "migrate")));
      await stack.deploy(file(web("app:2", "slow-broken"), worker("app:2", `replicas: ${count}`)));
      await stack.update("st_worker", relabel);
      await stack.update("st_worker", scaleTo(2));
      await stack.cluster.clock.advance(600_000);
      await stack.update("st_worker", scaleTo(3));
      expect(starts(stack)).toEqual([]);
    },
  );

  test("keeps waiting if it is scaled before the leader has stored the failure", async () => {
    const stack = new ReleaseFixture();
    const { store, proposer, clock } = stack.cluster;
    await stack.deploy(file(web("app:1", "migrate")));
    await stack.deploy(file(web("app:2", "slow"), worker("app:2")));
    const { version } = stack.service("st_web").meta;
    proposer.commit(rollBackService(store.view(), "st_web", version, clock.now()).group);
    for (const name of ["st_web", "st_worker"]) {
      const { meta, spec } = stack.service(name);
      proposer.commit(
        updateService(store.view(), name, meta.version, scaleTo(2)(spec), clock.now()).group,
      );
    }
    await stack.settle();
    expect(starts(stack)).toEqual([]);
  });

  test("keeps waiting for a second dependency", async () => {
    const stack = new ReleaseFixture();
    const text = (image: string, first: string, second: string) =>
      file(web(image, first), web(image, second, "api"), worker("app:2", "replicas: 1", "web,api"));
    await stack.deploy(file(web("app:1", "migrate"), web("app:1", "migrate", "api")));
    await stack.deploy(text("app:2", "broken", "broken"));
    await deployWithDocker(stack, text("app:2", "migrate", "migrate"), ["web"]);
    expect(starts(stack)).toEqual([]);
    await deployWithDocker(stack, text("app:2", "migrate", "migrate"), ["api"]);
    expect(stack.images("st_worker")).toEqual(["app:2"]);
  });

  test("runs as a job only after the steps have succeeded", async () => {
    const stack = await afterFailedSteps(worker("app:2", "mode: replicated-job"));
    await stack.update("st_worker", relabel);
    await stack.update("st_web", scaleTo(2));
    expect(starts(stack)).toEqual([]);
    await deployWithDocker(stack, file(web("app:2", "migrate")), ["web"]);
    expect(starts(stack)).toEqual(["start st_worker app:2"]);
  });

  test("runs its own steps only after those have succeeded", async () => {
    const stack = await afterFailedSteps(
      worker("app:2").replace("deploy:", "pre_start: [{command: [own]}], deploy:"),
    );
    await stack.update("st_worker", relabel);
    expect(starts(stack)).toEqual([]);
    await deployWithDocker(stack, file(web("app:2", "migrate")), ["web"]);
    expect(starts(stack)).toEqual(["start st_worker app:2 own", "start st_worker app:2"]);
  });

  describe.each([
    ["shoal stack deploy", (stack: ReleaseFixture, text: string) => stack.deploy(text)],
    [
      "docker stack deploy",
      (stack: ReleaseFixture, text: string) => deployWithDocker(stack, text, ["web", "worker"]),
    ],
    [
      "docker stack deploy in reverse",
      (stack: ReleaseFixture, text: string) => deployWithDocker(stack, text, ["worker", "web"]),
    ],
  ])("after %s", (_, deploy) => {
    test.each([
      ["corrected steps", web("app:2", "migrate")],
      ["the dependency's earlier version", web("app:1", "migrate")],
      ["no steps", "web: {image: 'app:2'}"],
    ])("starts with %s, and not with the same failure", async (_, dependency) => {
      const stack = await afterFailedSteps();
      await deploy(stack, file(web("app:2", "broken"), worker("app:2")));
      await stack.update("st_worker", scaleTo(2));
      await stack.update("st_worker", scaleTo(1));
      expect(starts(stack)).toEqual([]);
      await deploy(stack, file(dependency, worker("app:2")));
      expect(stack.images("st_worker")).toEqual(["app:2"]);
      expect(stack.service("st_worker").updateStatus?.state).not.toBe("paused");
    });
  });

  test("starts after an atomic deployment with corrected steps", async () => {
    const stack = await afterFailedSteps();
    await stack.deployAtomically(file(web("app:2", "migrate"), worker("app:2")));
    expect(stack.images("st_worker")).toEqual(["app:2"]);
    expect((await stack.outcomes()).at(-1)).toBe("deployed");
  });

  test.each([
    ["another version", worker("app:1"), "app:1"],
    ["no dependency", "worker: {image: 'app:2'}", "app:2"],
  ])("starts with %s", async (_, dependent, image) => {
    const stack = await afterFailedSteps();
    await deployWithDocker(stack, file(dependent), ["worker"]);
    expect(stack.images("st_worker")).toEqual([image]);
  });

  test("is held by the dependency's row while a manager has an earlier release", async () => {
    const stack = new ReleaseFixture();
    stack.setManagerLevel(featureLevels.safeEdits - 1);
    await stack.deploy(file(web("app:1", "migrate")));
    await stack.deploy(file(web("app:2", "broken"), worker("app:2")));
    expect(stack.service("st_worker").release).toBeUndefined();
    stack.setManagerLevel(featureLevels.safeEdits);
    await stack.settle();
    expect(stack.service("st_web").failedSteps).toBeNull();
    await stack.update("st_worker", scaleTo(2));
    expect(starts(stack)).toEqual([]);
  });
});

describe("a version whose awaited job has failed", () => {
  const awaiting = (image: string, replicas = 1) =>
    worker(image, `replicas: ${replicas}`, "migrate:completed");

  test.each([
    ["new", [], []],
    ["updated", [awaiting("app:1")], ["start st_worker app:1"]],
  ])(
    "keeps waiting after the job's rollback, until the job succeeds (%s)",
    async (_, earlier, before) => {
      const stack = new ReleaseFixture();
      const { store, proposer, clock } = stack.cluster;
      await stack.deploy(file(job("app:1"), ...earlier));
      await stack.deploy(file(job("app:2-broken"), awaiting("app:2")));
      await stack.update("st_worker", relabel);
      const { version } = stack.service("st_migrate").meta;
      proposer.commit(rollBackService(store.view(), "st_migrate", version, clock.now()).group);
      await stack.settle();
      await stack.update("st_worker", scaleTo(2));
      expect([...new Set(starts(stack))]).toEqual(before);
      await deployWithDocker(stack, file(job("app:2")), ["migrate"]);
      expect(stack.images("st_worker")).toEqual(["app:2", "app:2"]);
    },
  );

  test("is no rollback target, even without replicas", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file(job("app:1"), awaiting("app:1", 0)));
    await stack.deploy(file(job("app:2-broken"), awaiting("app:2", 0)));
    expect(stack.service("st_worker").previousSpec?.task.container.image).toBe("app:1");
    await stack.deploy(file(job("app:3"), awaiting("app:3", 0)));
    expect(stack.service("st_worker").previousSpec?.task.container.image).toBe("app:1");
    await stack.deploy(file(job("app:4"), awaiting("app:4", 0)));
    expect(stack.service("st_worker").previousSpec?.task.container.image).toBe("app:3");
  });
});

test.each(["app:2", "app:3"])(
  "a version without replicas whose awaited steps never succeeded is no rollback target (then %s)",
  async (image) => {
    const stack = new ReleaseFixture();
    await stack.deploy(file(web("app:1", "migrate"), worker("app:1", "replicas: 0")));
    await stack.deploy(file(web("app:2", "slow-broken"), worker("app:2", "replicas: 0")));
    await stack.deploy(file(web("app:3", "broken"), worker(image, "replicas: 0")));
    await stack.cluster.clock.advance(600_000);
    await stack.update("st_worker", scaleTo(1));
    expect(starts(stack)).toEqual(["start st_worker app:1"]);
  },
);

test("a version that is older than the failed steps starts, however often it was changed meanwhile", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file(web("app:1", "migrate"), worker("app:1", "replicas: 0")));
  await stack.deploy(file(web("app:2", "slow-broken"), worker("app:1", "replicas: 1")));
  await stack.update("st_worker", relabel);
  await stack.update("st_worker", scaleTo(2));
  await stack.cluster.clock.advance(600_000);
  expect(stack.images("st_worker")).toEqual(["app:1", "app:1"]);
});
