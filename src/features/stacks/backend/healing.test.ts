/** Dependencies order a start, and never prevent healing. */

import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { dependencyWaitMsMax } from "../../../manager/common/limits.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { removeRow, updateRow } from "../../../store/actions.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";

const scaleTo = (replicas: number) => (spec: ServiceSpec) =>
  ({ ...spec, mode: { kind: "replicated", replicas } }) as const;

function crash(stack: ReleaseFixture, name: string): void {
  const { cluster } = stack;
  const now = cluster.clock.now();
  for (const task of cluster.running(stack.service(name).id)) {
    const status = { ...task.status, state: "failed", at: now, appliedAt: now } as const;
    cluster.proposer.commit([updateRow("tasks", task, { status })]);
  }
}

describe.each(["restart_policy: {condition: none}", "mode: replicated-job"])(
  "a dependency that was healthy and has completed (%s)",
  (deploy) => {
    const file = (image: string, setup = "setup:1") => `
services:
  setup: {image: '${setup}', deploy: {${deploy}}}
  es: {image: '${image}', depends_on: {setup: {condition: service_healthy}}}`;

    async function deployed(): Promise<ReleaseFixture> {
      const stack = new ReleaseFixture();
      stack.cluster.plan = {
        ...stack.cluster.plan,
        startMs: ({ serviceName }) => (serviceName === "st_setup" ? 3_000 : 50),
        end: ({ serviceName }) =>
          serviceName === "st_setup" ? { afterMs: 20_000, state: "complete" } : null,
      };
      await stack.deploy(file("es:1"));
      expect(stack.images("st_setup")).toEqual([]);
      return stack;
    }

    test("holds back no restart, scaling, update or deployment", async () => {
      const stack = await deployed();
      crash(stack, "st_es");
      await stack.cluster.clock.advance(6_000);
      expect(stack.images("st_es")).toEqual(["es:1"]);
      await stack.update("st_es", scaleTo(2));
      expect(stack.images("st_es")).toEqual(["es:1", "es:1"]);
      await stack.deploy(file("es:2"));
      expect(stack.images("st_es")).toEqual(["es:2"]);
      await stack.deployAtomically(file("es:3"));
      expect(stack.images("st_es")).toEqual(["es:3"]);
      expect((await stack.outcomes()).at(-1)).toBe("deployed");
    });

    test("is awaited again when it gets a new version", async () => {
      const stack = await deployed();
      stack.cluster.plan = {
        ...stack.cluster.plan,
        startMs: ({ serviceName }) => (serviceName === "st_setup" ? null : 50),
      };
      await stack.deploy(file("es:2", "setup:2"));
      expect(stack.images("st_es")).toEqual(["es:1"]);
    });
  },
);

describe("a version that has run", () => {
  const file = (image: string, db = "image: 'db:1'", deploy = "replicas: 1") => `
services:
  db: {${db}}
  web: {image: '${image}', deploy: {${deploy}}, depends_on: {db: {condition: service_healthy}}}`;

  async function withoutDatabase(deploy?: string): Promise<ReleaseFixture> {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1", undefined, deploy));
    await stack.update("st_db", scaleTo(0));
    return stack;
  }

  test.each([
    ["scaled to 0", (stack: ReleaseFixture) => stack.update("st_db", scaleTo(0))],
    ["removed", (stack: ReleaseFixture) => stack.backend.services.remove("st_db")],
    ["unable to start", (stack: ReleaseFixture) => stack.deploy(file("app:1", "image: missing"))],
  ])("returns after a limited wait if its dependency is %s", async (_, breakDependency) => {
    const stack = new ReleaseFixture();
    const { clock, store } = stack.cluster;
    await stack.deploy(file("app:1"));
    await breakDependency(stack);
    await stack.settle();
    crash(stack, "st_web");
    await clock.advance(dependencyWaitMsMax - 1_000);
    expect(stack.images("st_web")).toEqual([]);
    const health = runToCompletion(
      assessService(stack.service("st_web"), store.view(), clock.now()),
    );
    expect(health).toMatchObject({
      state: "waiting",
      error: expect.stringMatching(/^waits for service .*, for at most 30 s$/),
      advice: expect.stringContaining("starts by itself"),
    });
    await clock.advance(2_000);
    expect(stack.images("st_web")).toEqual(["app:1"]);
  });

  test.each([
    ["replicas: 1", 1],
    ["mode: global", 3],
  ])("returns while an update waits, and without its task history (%s)", async (deploy, count) => {
    const stack = await withoutDatabase(deploy);
    const { cluster } = stack;
    await stack.deploy(file("app:2", "image: 'db:1', deploy: {replicas: 0}", deploy));
    crash(stack, "st_web");
    await cluster.clock.advance(1_000);
    const ended = cluster
      .tasks(stack.service("st_web").id)
      .filter(({ desired }) => desired === "shutdown");
    cluster.proposer.commit(ended.map((task) => removeRow("tasks", task)));
    await stack.settle();
    expect(stack.images("st_web")).toEqual(Array(count).fill("app:1"));
  });

  test("leaves a lost node, and is scaled", async () => {
    const stack = await withoutDatabase();
    await stack.losePower(stack.cluster.running(stack.service("st_web").id)[0]?.nodeId ?? "");
    await stack.update("st_web", scaleTo(2));
    expect(stack.liveTasks().filter(({ status }) => status.state === "running")).toHaveLength(2);
  });

  test("waits without a limit until all managers are upgraded", async () => {
    const stack = await withoutDatabase();
    stack.setManagerLevel(featureLevels.safeEdits - 1);
    await stack.kill("st_web");
    expect(stack.images("st_web")).toEqual([]);
    stack.setManagerLevel(featureLevels.safeEdits);
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:1"]);
  });

  test("is not one that has never started", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1", "image: missing"));
    await stack.update("st_web", scaleTo(2));
    await stack.cluster.clock.advance(10 * dependencyWaitMsMax);
    expect(stack.events).not.toContain("start st_web app:1");
  });
});
