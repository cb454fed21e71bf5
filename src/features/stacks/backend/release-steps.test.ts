/** Release steps, with the real controllers. */

import { describe, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { dependencyWaitReason } from "../../../manager/common/dependencies.ts";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import { taskPeers } from "../../../manager/dispatcher/assignments-peers.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { noOptions } from "./testing/stack-fixture.ts";

interface Extras {
  readonly labels?: string;
  readonly deploy?: string;
  readonly service?: string;
  readonly rest?: string;
}

function file(image: string, commands: readonly string[], extras: Extras = {}): string {
  const { labels = "", deploy = "replicas: 2", service = "", rest = "" } = extras;
  const steps = JSON.stringify(commands.map((command) => ({ command: [command] })));
  return `
services:
  web:
    image: ${image}
    ${service}
    deploy: {${deploy}, labels: {shoal.pre_start: '${steps}', ${labels}}}
${rest}`;
}

async function deployed(extras?: Extras): Promise<ReleaseFixture> {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1", ["migrate"], extras));
  stack.events.length = 0;
  stack.runs.length = 0;
  return stack;
}

const scaleTo = (replicas: number) => (spec: ServiceSpec) =>
  ({ ...spec, mode: { kind: "replicated", replicas } }) as const;

describe("steps", () => {
  test.each(["replicas: 2", "mode: global"])(
    "run once and in order, before any task starts or stops (%s)",
    async (deploy) => {
      const stack = new ReleaseFixture();
      for (const image of ["app:1", "app:2"]) {
        stack.events.length = 0;
        await stack.deploy(file(image, ["one", "two"], { deploy }));
        const steps = [`start st_web ${image} one`, `start st_web ${image} two`];
        expect(stack.events.slice(0, 2)).toEqual(steps);
        expect(new Set(stack.images("st_web"))).toEqual(new Set([image]));
      }
      expect(stack.runs).toHaveLength(4);
    },
  );

  test("do not run for an unchanged file, scaling, restarts or a rollback", async () => {
    const stack = await deployed();
    await stack.deploy(file("app:2", ["migrate"]));
    await stack.deploy(file("app:2", ["migrate"]));
    await stack.update("st_web", scaleTo(3));
    await stack.update("st_web", (spec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } }));
    await stack.kill("st_web");
    await stack.backend.stacks.rollBack("st", 1, noOptions);
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
    expect(stack.runs).toEqual(["st_web app:2 migrate"]);
  });

  test("have the service's networks, but get no traffic", async () => {
    const extras = { service: "ports: ['80:80']", labels: "shoal.ready: 'tcp://:80'" };
    const stack = await deployed(extras);
    await stack.deploy(file("app:2", ["slow"], extras));
    const step = stack.runningStep();
    expect(taskPeers(step, stack.cluster.store.view())).toMatchObject([{ named: false }]);
    expect(Object.keys(step.serviceLabels).filter((key) => key.startsWith("shoal."))).toEqual([]);
  });

  test("leave the old version able to heal and to scale, and run on through that", async () => {
    const stack = await deployed();
    await stack.deploy(file("app:2", ["slow"]));
    await stack.kill("st_web");
    await stack.update("st_web", scaleTo(3));
    expect(stack.images("st_web")).toEqual(["app:1", "app:1", "app:1"]);
    await stack.cluster.clock.advance(600_000);
    expect(stack.images("st_web")).toEqual(["app:2", "app:2", "app:2"]);
    expect(stack.runs).toEqual(["st_web app:2 slow"]);
  });

  test("leave the old version its secret, and a swarm without tasks gets that version back", async () => {
    const stack = await deployed({ service: "secrets: [pw]", rest: "secrets: {pw: {file: x}}" });
    await stack.deploy(file("app:2", ["slow"]));
    await expect(stack.backend.secrets.remove("st_pw")).rejects.toThrow("is in use");
    const replicas = stack.cluster.tasks(stack.service("st_web").id);
    stack.cluster.proposer.commit(replicas.map((task) => removeRow("tasks", task)));
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
  });

  test("start no old task of a service that was scaled to 0 for them", async () => {
    const stack = await deployed();
    await stack.update("st_web", scaleTo(0));
    await stack.deploy(file("app:2", ["slow"]));
    expect(stack.images("st_web")).toEqual([]);
  });

  test.each([false, true])(
    "stop on the advised abort (after a rollback: %s)",
    async (isRolledBack) => {
      const stack = await deployed();
      await stack.deploy(file("app:2", ["slow"]));
      if (isRolledBack) await stack.backend.stacks.abort("st", noOptions);
      await stack.settle();
      const [view, now] = [stack.cluster.store.view(), stack.cluster.clock.now()];
      const { summary, advice } = runToCompletion(
        assessService(stack.service("st_web"), view, now),
      );
      expect(`${summary} ${advice}`).toContain('"shoal service abort st_web" stops it');
      stack.cluster.proposer.commit(controlRollout(view, "st_web", "abort", now).group);
      await stack.settle();
      expect(stack.events).toEqual(["start st_web app:2 slow", "stop st_web app:2 slow"]);
      expect(stack.service("st_web").updateStatus?.state).toBe("rollback_completed");
      await stack.deploy(file("app:3", ["migrate"]));
      expect(stack.images("st_web")).toEqual(["app:3", "app:3"]);
    },
  );

  test.each([
    ["app:1", ["app:1", "app:1"]],
    ["app:2", []],
  ])(
    "of a new service survive only a rollback to their own version (%s)",
    async (image, images) => {
      const stack = new ReleaseFixture();
      await stack.deploy(file("app:1", ["slow"]));
      await stack.deploy(file(image, ["slow"], { deploy: "replicas: 3" }));
      await stack.backend.stacks.rollBack("st", 1, noOptions);
      await stack.cluster.clock.advance(1_300_000);
      expect(stack.images("st_web")).toEqual(images);
      expect(stack.runs).toEqual(["st_web app:1 slow"]);
    },
  );

  test("wait for an earlier step that is overdue, but still stops", async () => {
    const stack = await deployed();
    const { cluster } = stack;
    cluster.plan = { ...cluster.plan, stopMs: () => 8_000 };
    const extras = { labels: "shoal.job.timeout: 5s" };
    await stack.begin(file("app:2", ["slow"], extras));
    await cluster.clock.advance(11_000);
    await stack.deploy(file("app:3", ["migrate"], extras));
    await stack.settle();
    expect(stack.images("st_web")).toEqual(["app:3", "app:3"]);
  });

  test("that cannot get their volume are explained, and end on the advised abort", async () => {
    const stack = await deployed();
    const labels = { "shoal.volume": "pinned" };
    const location = { nodeId: "gone", nodeName: "gone", copyId: "copy", state: "ready" } as const;
    const volume = newManagedVolume({ id: "data", name: "st_data", labels, ...location });
    stack.cluster.proposer.commit([insertRow("volumes", volume)]);
    const rest = `volumes: {data: {labels: ${JSON.stringify(labels)}}}`;
    await stack.deploy(file("app:2", ["migrate"], { service: "volumes: ['data:/data']", rest }));
    await stack.settle();
    const [view, now] = [stack.cluster.store.view(), stack.cluster.clock.now()];
    expect(runToCompletion(assessService(stack.service("st_web"), view, now))).toMatchObject({
      state: "waiting",
      error: expect.stringContaining("shoal volume forget st_data"),
    });
    stack.cluster.proposer.commit(controlRollout(view, "st_web", "abort", now).group);
    await stack.settle();
    expect(stack.service("st_web").updateStatus?.state).toBe("rollback_completed");
    expect(stack.runs).toEqual([]);
  });

  test("that wait on their node are explained with its reason", async () => {
    const stack = await deployed();
    const { cluster } = stack;
    for (const nodeId of ["n1", "n2", "n3"]) cluster.offlineNodes.add(nodeId);
    await stack.deploy(file("app:2", ["migrate"]));
    const step = present(
      cluster.store
        .view()
        .table("tasks")
        .get(stack.service("st_web").release?.task?.id ?? ""),
      "a step",
    );
    const error = "volume st_data is missing";
    const status = { ...step.status, state: "preparing", error } as const;
    cluster.proposer.commit([updateRow("tasks", step, { status })]);
    await stack.settle();
    const [view, now] = [cluster.store.view(), cluster.clock.now()];
    expect(runToCompletion(assessService(stack.service("st_web"), view, now))).toMatchObject({
      state: "waiting",
      summary: "a release step cannot start, 2 of 2 tasks running",
      error,
    });
  });

  test("precede the canaries", async () => {
    const extras = { labels: "shoal.canary: '1'" };
    const stack = await deployed(extras);
    await stack.deploy(file("app:2", ["migrate"], extras));
    expect(stack.events).toEqual(["start st_web app:2 migrate", "start st_web app:2"]);
    await stack.deploy(file("app:3", ["broken"], extras));
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
    expect(stack.service("st_web").spec.task.container.image).toBe("app:1");
  });

  test("wait for the step of an earlier deployment, and do not stop it", async () => {
    const stack = await deployed();
    await stack.deploy(file("app:2", ["slow"]));
    await stack.deploy(file("app:3", ["migrate"]));
    expect(stack.events).toEqual(["start st_web app:2 slow"]);
    await stack.cluster.clock.advance(600_000);
    expect(stack.events.slice(0, 2)).toEqual([
      "start st_web app:2 slow",
      "start st_web app:3 migrate",
    ]);
    expect(stack.images("st_web")).toEqual(["app:3", "app:3"]);
  });

  test("on a volume with one writer stop the old task first, which returns after a failure", async () => {
    const volume = { service: "volumes: ['data:/data']", rest: "volumes: {data: {}}" };
    const extras = { ...volume, deploy: "replicas: 1", labels: "shoal.exclusive: wait" };
    const stack = await deployed(extras);
    const { nodeId } = stack.cluster.running(stack.service("st_web").id)[0] ?? {};
    await stack.deploy(file("app:2", ["one", "broken"], extras));
    expect(stack.events).toEqual([
      "stop st_web app:1",
      "start st_web app:2 one",
      "start st_web app:2 broken",
      "start st_web app:1",
    ]);
    const tasks = [...stack.cluster.store.view().table("tasks").all()];
    expect(new Set(tasks.map((task) => task.nodeId))).toEqual(new Set([nodeId]));
  });
});

describe("a failed step", () => {
  test.each([
    ["broken", {}, /release step 1 of 2 \(task \w+\), which exited with code 3$/],
    ["missing", {}, /which did not start$/],
    ["slow", { labels: "shoal.job.timeout: 20s" }, /which did not finish within 20s/],
    ["one", { deploy: "replicas: 2, placement: {constraints: [node.id==x]}" }, /fits on no node/],
  ])("restores the previous spec, and touches no task (%s)", async (command, extras, message) => {
    const stack = await deployed();
    await stack.deploy(file("app:2", [command, "never"], extras));
    await stack.settle();
    const { spec, updateStatus } = stack.service("st_web");
    expect(spec.task.container.image).toBe("app:1");
    expect(updateStatus?.state).toBe("rollback_completed");
    expect(updateStatus?.message).toMatch(message);
    expect(stack.events.filter((event) => !event.endsWith(command))).toEqual([]);
  });

  test("that does not fit on its volume's node lets the old task return within minutes", async () => {
    const stack = new ReleaseFixture();
    const labels = { "shoal.volume": "pinned", "shoal.volume.writers": "one" };
    const location = { nodeId: "n1", nodeName: "n1", copyId: "copy", state: "ready" } as const;
    const volume = newManagedVolume({ id: "data", name: "st_data", labels, ...location });
    stack.cluster.proposer.commit([insertRow("volumes", volume)]);
    const on = (node: string) => ({
      service: "volumes: ['data:/data']",
      deploy: `replicas: 1, placement: {constraints: [node.id==${node}]}`,
      rest: `volumes: {data: {labels: ${JSON.stringify(labels)}}}`,
    });
    await stack.deploy(file("app:1", ["migrate"], on("n1")));
    expect(stack.images("st_web")).toEqual(["app:1"]);
    await stack.begin(file("app:2", ["migrate"], on("n2")));
    await stack.cluster.clock.advance(90_000);
    expect(stack.images("st_web")).toEqual(["app:1"]);
    expect(stack.service("st_web").updateStatus?.message).toContain("fits on no node");
  });

  test("of a new service is named by the tasks that wait for it", async () => {
    const stack = new ReleaseFixture();
    const rest = "  worker: {image: 'app:1', depends_on: [web]}";
    await stack.deploy(file("app:1", ["broken"], { rest }));
    expect(dependencyWaitReason(stack.service("st_worker"), stack.cluster.store.view())).toBe(
      "waits for service st_web, whose release has failed",
    );
  });

  test("holds a new service until it is deployed again", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1", ["broken"]));
    await stack.update("st_web", scaleTo(3));
    expect(stack.events).toEqual(["start st_web app:1 broken"]);
    expect(stack.service("st_web").updateStatus?.state).toBe("paused");
    await stack.deploy(file("app:1", ["broken"]));
    expect(stack.runs).toHaveLength(2);
    await stack.deploy(file("app:1", ["migrate"]));
    expect(stack.images("st_web")).toEqual(["app:1", "app:1"]);
  });

  test("takes back the services that wait for it", async () => {
    const others = (image: string) => ({
      rest: `  worker: {image: '${image}', depends_on: [web]}
  cron: {image: '${image}', depends_on: [web], deploy: {mode: replicated-job, labels: {shoal.schedule: '@yearly'}}}`,
    });
    const stack = await deployed(others("app:1"));
    await stack.deploy(file("app:2", ["broken"], others("app:2")));
    expect(stack.events).toEqual(["start st_web app:2 broken"]);
    for (const name of ["st_worker", "st_cron"]) {
      expect(stack.service(name).spec.task.container.image).toBe("app:1");
    }
  });

  test("takes back a service without tasks, so that scaling starts the old version", async () => {
    const others = (image: string) => ({
      rest: `  worker: {image: '${image}', depends_on: [web]}`,
    });
    const stack = await deployed(others("app:1"));
    await stack.update("st_worker", scaleTo(0));
    await stack.deploy(file("app:2", ["broken"], others("app:2")));
    await stack.update("st_worker", scaleTo(1));
    expect(stack.images("st_worker")).toEqual(["app:1"]);
  });

  test("takes a service without old tasks back past a version that was still waiting", async () => {
    const others = (image: string) => ({
      rest: `  worker: {image: '${image}', depends_on: [web]}`,
    });
    const stack = await deployed(others("app:1"));
    await stack.update("st_worker", scaleTo(0));
    await stack.deploy(file("app:2", ["slow", "migrate"], others("app:2")));
    await stack.deploy(file("app:3", ["broken"], others("app:3")));
    await stack.cluster.clock.advance(600_000);
    await stack.update("st_worker", scaleTo(1));
    expect(stack.events.filter((event) => event.includes("st_worker"))).toEqual([
      "stop st_worker app:1",
      "start st_worker app:1",
    ]);
  });

  test("is not waited for once a user has set the earlier image again", async () => {
    const others = (image: string) => ({
      rest: `  worker: {image: '${image}', depends_on: [web]}`,
    });
    const stack = await deployed(others("app:1"));
    const { spec } = stack.service("st_web");
    await stack.deploy(file("app:2", ["slow"], others("app:2")));
    await stack.update("st_web", () => spec);
    expect(stack.events).toEqual(["start st_web app:2 slow"]);
    expect(stack.service("st_worker").spec.task.container.image).toBe("app:1");
  });

  test("whose node is lost is not repeated until a user asks", async () => {
    const stack = await deployed();
    await stack.deploy(file("app:2", ["slow"]));
    await stack.losePower(stack.runningStep().nodeId ?? "");
    expect(stack.service("st_web").updateStatus?.message).toContain("(outcome unknown): node n");
    expect(stack.runs).toEqual(["st_web app:2 slow"]);
    await stack.deploy(file("app:2", ["migrate"]));
    expect(stack.runs).toEqual(["st_web app:2 slow", "st_web app:2 migrate"]);
  });

  test("of an earlier deployment, whose node is lost, fails the one that waits", async () => {
    const stack = await deployed();
    await stack.deploy(file("app:2", ["slow"]));
    await stack.deploy(file("app:3", ["migrate"]));
    await stack.losePower(stack.runningStep().nodeId ?? "");
    expect(stack.service("st_web").spec.task.container.image).toBe("app:1");
    expect(stack.runs).toEqual(["st_web app:2 slow"]);
  });
});

test.each([
  [{ deploy: "mode: replicated-job" }, "it is a job"],
  [{ service: "volumes: ['/srv/{{.Task.Slot}}:/data']" }, "each replica has its own /srv/"],
])("steps are refused for %j", async (extras, message) => {
  await expect(new ReleaseFixture().deploy(file("app:1", ["one"], extras))).rejects.toThrow(
    message,
  );
});
