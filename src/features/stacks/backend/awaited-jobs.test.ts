/** A job that another service waits for has the guarantees of a release step. */

import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { findRunningMigration } from "../../../manager/common/migrations.ts";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { compareAge, type Task } from "../../../model/task.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { noOptions } from "./testing/stack-fixture.ts";

const minuteMs = 60_000;
const once = "mode: replicated-job, restart_policy: {condition: none}";
const retried = "mode: replicated-job, restart_policy: {condition: on-failure}";
const withTimeout = (text: string) => `${once}, labels: {shoal.job.timeout: ${text}}`;

const file = (image: string, deploy = once, more = "") => `
services:
  web:
    image: ${image.replace("-broken", "")}
    deploy: {labels: {shoal.depends_on: "migrate:completed"}}
  migrate: {image: "${image}", deploy: {${deploy}}, ${more}}
`;

/** Records when the processes of the job start and how they end. A job with `hang` never ends. */
class Migrations extends ReleaseFixture {
  readonly log: string[] = [];

  constructor() {
    super();
    const { plan, store } = this.cluster;
    this.cluster.plan = {
      ...plan,
      end: (task) => (task.spec.container.image.includes("hang") ? null : plan.end(task)),
    };
    store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table !== "tasks" || after?.serviceName !== "st_migrate" || after.oneOff) continue;
        const [was, is] = [before?.status.state, after.status.state];
        if (was === is || (was !== "running" && is !== "running")) continue;
        this.log.push(`${is} ${after.spec.container.image}`);
      }
    });
  }

  pass(minutes: number): Promise<void> {
    return this.cluster.clock.advance(minutes * minuteMs);
  }

  tasks(): Task[] {
    const tasks = this.cluster.store.view().table("tasks");
    return [...tasks.by("service", this.service("st_migrate").id)].sort(compareAge);
  }

  running(): Task | undefined {
    return findRunningMigration(this.cluster.store.view(), this.service("st_migrate"));
  }

  explain() {
    const { store, clock } = this.cluster;
    return runToCompletion(assessService(this.service("st_migrate"), store.view(), clock.now()));
  }

  async abort(): Promise<void> {
    const { store, clock, proposer } = this.cluster;
    proposer.commit(controlRollout(store.view(), "st_migrate", "abort", clock.now()).group);
    await this.settle();
  }

  force(): Promise<void> {
    return this.update("st_migrate", (spec) => ({
      ...spec,
      task: { ...spec.task, forceUpdate: spec.task.forceUpdate + 1 },
    }));
  }

  drain(nodeId: string): Promise<void> {
    const { spec } = this.cluster.store.view().table("nodes").get(nodeId) ?? expect.unreachable();
    this.cluster.setNode(nodeId, { spec: { ...spec, availability: "drain" } });
    return this.settle();
  }
}

/** Returns a stack whose second revision is migrating. */
async function whileMigrating(image = "app:slow", deploy = once): Promise<Migrations> {
  const stack = new Migrations();
  await stack.deploy(file("app:1", deploy));
  stack.log.length = 0;
  await stack.deploy(file(image, deploy));
  return stack;
}

const methods = ["deploy", "deployAtomically"] as const;

describe("a health check", () => {
  const check = "healthcheck: {test: [CMD, probe]}";

  test.each(methods)("is disabled in the first deployment (%s)", async (method) => {
    const stack = new Migrations();
    await stack[method](file("app:slow", `${once}, labels: {shoal.health: "tcp://:80"}`));
    expect(stack.running()?.spec.container.health?.test).toEqual(["NONE"]);
    expect(stack.running()?.serviceLabels).not.toHaveProperty(["shoal.health"]);
    expect(stack.log).toEqual(["running app:slow"]);
  });

  test("is kept until a service awaits the job, which replaces no task", async () => {
    const stack = new Migrations();
    await stack.deploy(`services: {migrate: {image: "app:slow", deploy: {${once}}, ${check}}}`);
    expect(stack.tasks()[0]?.spec.container.health?.test).toEqual(["CMD", "probe"]);
    await stack.deploy(
      `services: {web: {image: app, deploy: {labels: {shoal.depends_on: "migrate:completed"}}}}`,
    );
    expect(stack.running()?.spec.container.health?.test).toEqual(["NONE"]);
    expect(stack.log).toEqual(["running app:slow"]);
  });

  test("of the job's own is reported", async () => {
    const { Warnings } = await new Migrations().deploy(file("app:1", once, check));
    expect(Warnings.join()).toContain("its health check does not run");
  });
});

describe("a restart policy without a limit", () => {
  test("lets the first deployment succeed after failed attempts", async () => {
    const stack = new Migrations();
    const { plan } = stack.cluster;
    const failure = { afterMs: 500, state: "failed" } as const;
    stack.cluster.plan = {
      ...plan,
      end: (task) =>
        task.migration !== undefined && stack.runs.length < 4 ? failure : plan.end(task),
    };
    await stack.deployAtomically(file("app:1", retried));
    expect(stack.runs).toHaveLength(4);
    expect([await stack.outcomes(), stack.images("st_web")]).toEqual([["deployed"], ["app:1"]]);
  });

  test.each(methods)("ends a broken run after ten tries (%s)", async (method) => {
    const stack = new Migrations();
    await stack[method](file("app:broken", retried));
    await stack.pass(1);
    expect(stack.runs).toHaveLength(10);
    expect(stack.explain().summary).toContain("given up after 10 tries");
    expect((await stack.outcomes())[0]).toBe("failed");
    await stack.pass(10);
    expect(stack.runs).toHaveLength(10);
  });

  test.each([
    [once, 1],
    ["mode: replicated-job, restart_policy: {max_attempts: 12}", 13],
  ])("is the only one that gets a limit (%s)", async (deploy, count) => {
    const stack = new Migrations();
    await stack.deployAtomically(file("app:broken", deploy));
    await stack.pass(10);
    expect(stack.runs).toHaveLength(count);
  });

  test("has none for another job, whose first failure fails an atomic deployment", async () => {
    const stack = new Migrations();
    await stack.deployAtomically(`services: {migrate: {image: broken, deploy: {${retried}}}}`);
    expect(stack.runs.length).toBeGreaterThan(10);
    expect(await stack.outcomes()).toEqual(["failed"]);
  });
});

describe("a second run", () => {
  const inOrder = ["running app:slow", "complete app:slow", "running app:3", "complete app:3"];

  test.each(methods)("waits for the running task, which stays listed (%s)", async (method) => {
    const stack = await whileMigrating();
    const id = stack.running()?.id;
    await stack[method](file("app:3"));
    const reason = `waits for task ${id} of an earlier run to end`;
    expect(stack.tasks().at(-1)?.status.error).toBe(reason);
    expect(stack.explain().summary).toBe(`the run ${reason}`);
    await stack.pass(10);
    expect(stack.log).toEqual(inOrder);
    expect(stack.tasks().find((task) => task.id === id)?.status.state).toBe("complete");
    expect(stack.images("st_web")).toEqual(["app:3"]);
    expect((await stack.outcomes()).at(-1)).toBe("deployed");
  });

  test("of a global job waits for all nodes", async () => {
    const global = "mode: global-job, restart_policy: {condition: none}";
    const stack = await whileMigrating("app:slow", global);
    await stack.drain("n1");
    await stack.deployAtomically(file("app:3", global));
    await stack.pass(10);
    const counts = [3, 3, 2, 2];
    expect(stack.log).toEqual(inOrder.flatMap((line, index) => Array(counts[index]).fill(line)));
    expect((await stack.outcomes()).at(-1)).toBe("deployed");
  });

  test("that a third one overtakes never starts", async () => {
    const stack = await whileMigrating();
    await stack.force();
    await stack.deploy(file("app:3"));
    await stack.pass(10);
    expect(stack.log).toEqual(inOrder);
  });

  test("has its whole timeout after the wait", async () => {
    const stack = await whileMigrating("app:hang", withTimeout("25m"));
    await stack.deployAtomically(file("app:slow", withTimeout("21m")));
    await stack.pass(35);
    expect(stack.log).toEqual([
      "running app:hang",
      "shutdown app:hang",
      "running app:slow",
      "complete app:slow",
    ]);
    expect(stack.tasks().at(-2)?.stopReason).toBe("job-timeout");
    expect((await stack.outcomes()).at(-1)).toBe("deployed");
  });

  test("gives up after 30 minutes, and the advised commands run it", async () => {
    const stack = await whileMigrating("app:hang");
    await stack.pass(60);
    await stack.deploy(file("app:3"));
    await stack.pass(28);
    expect(stack.explain().state).toBe("starting");
    await stack.pass(2);
    expect(stack.explain()).toMatchObject({
      state: "failed",
      summary: expect.stringContaining("did not end in time"),
      advice: expect.stringMatching(/service abort st_migrate.*--force st_migrate/),
    });
    expect(stack.log).toEqual(["running app:hang"]);
    await stack.abort();
    await stack.force();
    expect(stack.log.slice(1)).toEqual(["shutdown app:hang", "running app:3", "complete app:3"]);
    expect(stack.images("st_web")).toEqual(["app:3"]);
  });

  test("fails if the node of the running task goes down, which does not stop that task", async () => {
    const stack = await whileMigrating("app:hang");
    await stack.deploy(file("app:3"));
    const { id, nodeId } = stack.running() ?? expect.unreachable();
    await stack.losePower(nodeId ?? "");
    expect(stack.explain().summary).toContain("outcome unknown");
    expect(stack.tasks().find((task) => task.id === id)?.desired).not.toBe("remove");
    expect(stack.log).toEqual(["running app:hang"]);
    await stack.force();
    expect(stack.log.at(-1)).toBe("complete app:3");
  });

  test("never starts after a rollback, which lets the running task finish", async () => {
    const stack = await whileMigrating();
    await stack.deploy(file("app:3"));
    await stack.backend.stacks.rollBack("st", 1, noOptions);
    await stack.settle();
    expect(stack.explain().summary).toBe(`task ${stack.running()?.id} still runs`);
    await stack.pass(40);
    expect(stack.log).toEqual(inOrder.slice(0, 2));
    expect([stack.explain().state, stack.images("st_web")]).toEqual(["completed", ["app:1"]]);
  });

  test("is planned with the wait and with what follows it", async () => {
    const stack = await whileMigrating();
    const plan = async () => (await stack.plan(file("app:3"))).Services;
    const [migrate, web] = await plan();
    expect(migrate?.Warnings.map(({ Message }) => Message)).toEqual([
      `the job runs again after its running task ${stack.running()?.id} has ended`,
    ]);
    await stack.pass(10);
    const later = await plan();
    expect(later[0]?.Warnings.map(({ Message }) => Message)).toEqual(["the job runs again"]);
    expect([web?.Tasks.length, web?.Warnings]).toEqual([1, []]);
  });

  test("replaces the task of a job that nothing awaits", async () => {
    const stack = new Migrations();
    await stack.deploy(`services: {migrate: {image: "app:slow", deploy: {${once}}}}`);
    await expect(stack.abort()).rejects.toThrow("not an awaited one");
    await stack.force();
    expect(stack.log).toEqual(["running app:slow", "shutdown app:slow", "running app:slow"]);
  });

  test("replaces the task while a manager runs an earlier release", async () => {
    const stack = new Migrations();
    const node = stack.cluster.store.view().table("nodes").get("n1");
    const { description } = node ?? expect.unreachable();
    stack.cluster.setNode("n1", {
      manager: { address: "10.0.0.1:2377", raftId: "1" },
      description: description && { ...description, featureLevel: featureLevels.safeEdits - 1 },
    });
    await stack.deploy(file("app:slow"));
    await stack.force();
    expect(stack.log).toEqual(["running app:slow", "shutdown app:slow", "running app:slow"]);
  });
});

describe("a running task", () => {
  test("finishes on a drained node", async () => {
    const stack = await whileMigrating("app:slow", retried);
    await stack.drain(stack.running()?.nodeId ?? "");
    await stack.pass(10);
    expect(stack.log).toEqual(["running app:slow", "complete app:slow"]);
  });

  test("finishes on a node that the next run's constraints exclude", async () => {
    const stack = await whileMigrating();
    const nodeId = stack.running()?.nodeId ?? "";
    await stack.deploy(file("app:3", `${once}, placement: {constraints: [node.id != ${nodeId}]}`));
    stack.cluster.setNode(nodeId, { address: "10.9.9.9" });
    await stack.pass(10);
    expect(stack.log.slice(0, 2)).toEqual(["running app:slow", "complete app:slow"]);
  });

  test("is stopped by an abort, and not restarted", async () => {
    const stack = await whileMigrating("app:slow", retried);
    await stack.abort();
    await stack.pass(10);
    expect(stack.log).toEqual(["running app:slow", "shutdown app:slow"]);
    expect(stack.tasks().at(-1)?.stopReason).toBe("aborted");
    expect(stack.explain().summary).toBe("a user has aborted the run");
    expect(stack.images("st_web")).toEqual(["app:1"]);
    await expect(stack.abort()).rejects.toThrow("its run has ended");
  });

  test("is aborted before the deployment that follows it has reached its jobs", async () => {
    const stack = await whileMigrating();
    await stack.begin(file("app:3"));
    await stack.abort();
    await stack.pass(10);
    expect(stack.log).toEqual(["running app:slow", "shutdown app:slow"]);
    expect(stack.images("st_web")).toEqual(["app:1"]);
    expect((await stack.outcomes())[2]).toBe("rolled back");
  });

  test("is aborted together with the atomic deployment that waits for it", async () => {
    const stack = await whileMigrating();
    await stack.deployAtomically(file("app:3"));
    await stack.abort();
    await stack.pass(10);
    expect(stack.log).toEqual(["running app:slow", "shutdown app:slow"]);
    expect(stack.images("st_web")).toEqual(["app:1"]);
    const history = await stack.backend.stacks.history("st");
    expect(JSON.stringify(history[2])).toContain("a user has aborted the run");
  });
});
