/** A job that migrates a database, beside the services that wait for it. */

import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { noOptions } from "./testing/stack-fixture.ts";

/** `web` comes first, and names its dependency only in a label. */
const file = (image: string, web = "replicas: 2") => `
services:
  web:
    image: ${image.replace("-broken", "")}
    deploy: {${web}, labels: {shoal.depends_on: "migrate:completed"}}
  migrate:
    image: ${image}
    deploy: {mode: replicated-job, restart_policy: {condition: none}}
`;

async function afterFailedMigration(web?: string): Promise<ReleaseFixture> {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1", web));
  stack.events.length = 0;
  await stack.deploy(file("app:2-broken", web));
  return stack;
}

describe("a failed migration", () => {
  test.each([
    ["stop-first", "replicas: 2", 2],
    ["start-first", "replicas: 2, update_config: {order: start-first}", 2],
    ["global", "mode: global", 3],
  ])("stops no old task, and lost ones return (%s)", async (_, web, count) => {
    const stack = await afterFailedMigration(web);
    expect(stack.events).toEqual(["start st_migrate app:2-broken"]);
    expect(stack.service("st_web").updateStatus?.message).toBe(
      "update waits for service st_migrate to complete",
    );
    for (let crash = 0; crash < 7; crash += 1) await stack.kill("st_web");
    expect(stack.images("st_web")).toEqual(Array(count).fill("app:1"));
  });

  test("lets the old version scale and leave a lost node", async () => {
    const stack = await afterFailedMigration();
    await stack.update("st_web", (spec) => ({
      ...spec,
      mode: { kind: "replicated", replicas: 3 },
    }));
    await stack.losePower("n1");
    const live = stack.liveTasks().filter(({ status }) => status.state === "running");
    expect(live.map(({ spec }) => spec.container.image)).toEqual(["app:1", "app:1", "app:1"]);
    expect(stack.service("st_web").previousSpec?.task.container.image).toBe("app:1");
  });

  test("does not hold back a service that the deployment left unchanged", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1"));
    await stack.deploy(file("app:1-broken"));
    await stack.kill("st_web");
    await stack.update("st_web", (spec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } }));
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
    expect(stack.service("st_web").updateStatus?.state).toBe("completed");
  });

  test("is a failure for failure_action: rollback", async () => {
    const stack = await afterFailedMigration(
      "replicas: 2, update_config: {failure_action: rollback}",
    );
    expect(stack.service("st_web").updateStatus).toMatchObject({
      state: "rollback_completed",
      message: "update rolled back due to failure of job st_migrate",
    });
    expect(stack.events).toEqual(["start st_migrate app:2-broken"]);
  });

  test("is followed by the update once the job succeeds", async () => {
    const stack = await afterFailedMigration();
    await stack.deploy(file("app:2"));
    expect(stack.images("st_web")).toEqual(["app:2", "app:2"]);
    expect(stack.service("st_web").previousSpec?.task.container.image).toBe("app:1");
  });

  test("is aborted without another run, and without replacing a task", async () => {
    const stack = await afterFailedMigration();
    await stack.backend.stacks.abort("st", noOptions);
    await stack.settle();
    expect(stack.events).toEqual(["start st_migrate app:2-broken"]);
    expect((await stack.backend.stacks.history("st")).at(-1)?.Outcome).toBe("deployed");
    await stack.kill("st_web");
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
  });
});

test("no rollback starts a service whose migration has never succeeded", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:slow"));
  expect(await stack.outcomes()).toEqual(["updating"]);
  await stack.deploy(file("app:2-broken"));
  await expect(stack.backend.stacks.abort("st", noOptions)).rejects.toThrow("no earlier version");
  await stack.backend.stacks.rollBack("st", 1, noOptions);
  await stack.settle();
  expect(stack.images("st_web")).toEqual([]);
  await stack.deploy(file("app:3"));
  await stack.cluster.clock.advance(600_000);
  expect(stack.images("st_web")).toEqual(["app:3", "app:3"]);
});

test("a service without tasks that has rolled itself back starts once its job is restored", async () => {
  const stack = new ReleaseFixture();
  const web = "replicas: 2, update_config: {failure_action: rollback}";
  await stack.deploy(file("app:slow", web));
  await stack.cluster.clock.advance(600_000);
  await stack.update("st_web", (spec) => ({ ...spec, mode: { kind: "replicated", replicas: 0 } }));
  await stack.deploy(file("app:slow", web));
  await stack.deploy(file("app:2-broken", web));
  await stack.cluster.clock.advance(600_000);
  expect(stack.images("st_web")).toEqual([]);
  const [view, now] = [stack.cluster.store.view(), stack.cluster.clock.now()];
  expect(runToCompletion(assessService(stack.service("st_web"), view, now)).advice).toContain(
    '"shoal service explain st_migrate"',
  );
  await stack.backend.stacks.rollBack("st", 1, noOptions);
  await stack.settle();
  expect(stack.images("st_web")).toEqual(["app:slow", "app:slow"]);
});

test("an abort starts no waiting task of the rejected version", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1"));
  await stack.update("st_web", (spec) => ({ ...spec, mode: { kind: "replicated", replicas: 0 } }));
  await stack.deploy(file("app:2-broken"));
  stack.events.length = 0;
  await stack.backend.stacks.abort("st", noOptions);
  await stack.settle();
  expect(stack.events).toEqual(["start st_web app:1", "start st_web app:1"]);
});

describe("a job does not run again", () => {
  test("for the rollback of its stack, until a user asks", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:5"));
    await stack.deploy(file("app:6"));
    await stack.backend.stacks.rollBack("st", null, noOptions);
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:5", "app:5"]);
    expect(stack.runs).toEqual(["st_migrate app:5", "st_migrate app:6"]);
    await stack.update("st_migrate", (spec) => ({
      ...spec,
      task: { ...spec.task, forceUpdate: 1 },
    }));
    expect(stack.runs.slice(2)).toEqual(["st_migrate app:5"]);
  });

  test("for its own rollback, which lets a running task finish and retries none", async () => {
    const stack = new ReleaseFixture();
    const job = (image: string) =>
      `services: {job: {image: "${image}", deploy: {mode: replicated-job}}}`;
    await stack.deploy(job("app:1"));
    await stack.deploy(job("app:slow-broken"));
    const { meta, spec } = stack.service("st_job");
    const options = { rollback: true, registryAuthFrom: "spec" } as const;
    await stack.backend.services.update("st_job", meta.version, spec, options);
    await stack.settle();
    expect(stack.images("st_job")).toEqual(["app:slow-broken"]);
    await stack.cluster.clock.advance(1_200_000);
    expect(stack.runs).toEqual(["st_job app:1", "st_job app:slow-broken"]);
  });

  test("when a rollback brings it back", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1"));
    await stack.deploy("services: {web: {image: 'app:2'}}", true);
    await stack.backend.stacks.rollBack("st", null, noOptions);
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
    expect(stack.runs).toEqual(["st_migrate app:1"]);
  });

  test("when its secret is renewed", async () => {
    const stack = new ReleaseFixture();
    const secret = (content: string) =>
      `secrets: {pw: {file: ${content}, labels: {shoal.renew: auto}}}`;
    const web = "web: {image: 'app:1', secrets: [pw]}";
    const fix = "fix: {image: psql, secrets: [pw], deploy: {mode: replicated-job}}";
    await stack.deploy(`services: {${web}, ${fix}}\n${secret("one")}`);
    await stack.deploy(`services: {${web}}\n${secret("two")}`);
    expect(stack.runs).toEqual(["st_fix psql:latest"]);
    const secretsOf = (name: string) => stack.service(name).spec.task.container.secrets;
    expect(secretsOf("st_fix")).toEqual(secretsOf("st_web"));
  });
});

test("an update stops no task while a new dependency does not run, and lost tasks do not wait for it", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy("services: {web: {image: 'app:1'}}");
  await stack.deploy(`services:
  cache: {image: missing}
  web: {image: 'app:2', deploy: {labels: {shoal.depends_on: "cache:healthy"}}}`);
  await stack.kill("st_web");
  expect(stack.images("st_web")).toEqual(["app:1"]);
  expect(stack.events).not.toContain("stop st_web app:1");
});

test("a rollback brings back a dependent that the failed deployment had scaled to zero", async () => {
  const text = (image: string, workers: number) => `
services:
  web:
    image: ${image.replace("-broken", "")}
    pre_start: [{command: [migrate]}]
    deploy: {labels: {shoal.depends_on: "seed:completed"}}
  seed: {image: "${image}", deploy: {mode: replicated-job, restart_policy: {condition: none}}}
  worker: {image: "worker:1", depends_on: [web], deploy: {replicas: ${workers}}}`;
  const stack = new ReleaseFixture();
  await stack.deployAtomically(text("app:1", 1));
  await stack.deployAtomically(text("app:2-broken", 0));
  expect([stack.images("st_web"), stack.images("st_worker")]).toEqual([["app:1"], ["worker:1"]]);
});

describe("a service that a failed deployment only scales", () => {
  const text = (step: string, image: string, replicas: number, more = "") => `
services:
  web: {image: 'app:${step}', pre_start: [{command: [${step}]}]}
  db: {image: '${image}', deploy: {replicas: ${replicas}}, ${more}}`;

  test.each([0, 1])("keeps its version (from %i replicas)", async (replicas) => {
    const stack = new ReleaseFixture();
    await stack.deploy(text("one", "db:1", 1));
    await stack.deploy(text("one", "db:2", 1));
    await stack.update("st_db", (spec) => ({ ...spec, mode: { kind: "replicated", replicas } }));
    await stack.deployAtomically(text("broken", "db:2", 2));
    expect(stack.images("st_db")).toEqual(["db:2"]);
  });

  test("keeps its version if a second deployment changes it meanwhile", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(text("one", "db:1", 1));
    await stack.deploy(text("one", "db:2", 1));
    await stack.deployAtomically(text("slow", "db:2", 2));
    await stack.deployAtomically(text("broken", "db:3", 2));
    await stack.cluster.clock.advance(600_000);
    expect(stack.images("st_db")).toEqual(["db:2"]);
  });

  test("keeps its version in an abort while its first task waits", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(text("one", "db:1", 1, "depends_on: [web]"));
    await stack.deploy(text("one", "db:2", 1, "depends_on: [web]"));
    await stack.update("st_db", (spec) => ({ ...spec, mode: { kind: "replicated", replicas: 0 } }));
    await stack.deploy(text("slow", "db:2", 1, "depends_on: [web]"));
    await stack.backend.stacks.abort("st", noOptions);
    await stack.settle();
    expect(stack.images("st_db")).toEqual(["db:2"]);
  });

  test("starts although the steps of its dependency have failed", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(text("one", "db:1", 0, "depends_on: [web]"));
    await stack.deploy(text("broken", "db:1", 1, "depends_on: [web]"));
    expect(stack.images("st_db")).toEqual(["db:1"]);
  });
});
