/** Checks with the real controllers which version runs after a rollback, a promotion and an abort. */
import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { defineStack, noOptions, planOptions, StackFixture } from "./testing/stack-fixture.ts";

const canary = "labels: [shoal.canary=1]";
const blueGreen = "labels: [shoal.canary=100%, shoal.canary.traffic=0%]";
const automatic = "update_config: {failure_action: rollback}";

/** Returns a file in which each service has its version as its image. */
function file(web: string, deploy = canary, db = web, rest = ""): string {
  return `services:
  web: {image: ${web}, deploy: {replicas: 2, ${deploy}}}
  db: {image: ${db}}
${rest}`;
}

/** Starts a swarm in which the tasks of the images `bad*` fail at once. */
function start() {
  const swarm = new StackFixture();
  const { stacks, services } = swarm.backend;
  const end = ({ spec }: Task) =>
    spec.container.image.startsWith("bad") ? ({ afterMs: 0, state: "failed" } as const) : null;
  swarm.cluster.plan = { ...swarm.cluster.plan, end };
  const settled = async <T>(request: Promise<T>): Promise<T> => {
    const result = await request;
    await swarm.settle();
    return result;
  };
  const listImages = (name: string) =>
    swarm
      .liveTasks()
      .filter(({ serviceName }) => serviceName === name)
      .map(
        ({ spec, isCanary }) =>
          `${spec.container.image.replace(":latest", "")}${isCanary ? "*" : ""}`,
      )
      .sort()
      .join(" ");
  return {
    swarm,
    stacks,
    deploy: (...args: Parameters<typeof file>) => swarm.deploy(file(...args), true),
    rollBack: (to: number | null = null) => settled(stacks.rollBack("st", to, noOptions)),
    abort: () => settled(stacks.abort("st", noOptions)),
    promote: () => settled(stacks.promote("st")),
    abortWeb: () => settled(services.controlRollout("st_web", "abort")),
    rollBackWeb: () =>
      settled(
        services.update("st_web", swarm.service("st_web").meta.version, null, {
          rollback: true,
          registryAuthFrom: "spec",
        }),
      ),
    /** Returns the images of the tasks of web and db. A canary is marked with an asterisk. */
    running: () => `${listImages("st_web")} | ${listImages("st_db")}`,
    webTaskIds: () =>
      swarm.liveTasks().flatMap(({ id, serviceName }) => (serviceName === "st_web" ? id : [])),
    history: async () =>
      (await stacks.history("st")).map(({ Outcome, Details }) =>
        Details === "" ? Outcome : `${Outcome} (${Details})`,
      ),
  };
}

const withImage = (image: string) => (spec: ServiceSpec) => ({
  ...spec,
  task: { ...spec.task, container: { ...spec.task.container, image } },
});
const scale = (replicas: number) => (spec: ServiceSpec) => ({
  ...spec,
  mode: { kind: "replicated", replicas } as const,
});
const restart = (spec: ServiceSpec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } });

describe("the rollback of a stack", () => {
  test.for([canary, blueGreen])("skips an aborted release and is not held: %s", async (labels) => {
    const { deploy, abortWeb, promote, rollBack, running, history, stacks } = start();
    await deploy("v1", labels);
    await deploy("v2", labels);
    await abortWeb();
    await deploy("v3", labels);
    await promote();
    expect(running()).toBe("v3 v3 | v3");
    const plan = await stacks.planRollback("st", null, planOptions);
    expect([plan.RollbackTo, JSON.stringify(plan)]).toEqual([
      1,
      expect.not.stringMatching("canary task"),
    ]);
    expect(await rollBack()).toMatchObject({ Revision: 4, RollbackTo: 1 });
    expect(running()).toBe("v1 v1 | v1");
    expect(await history()).toEqual([
      "deployed",
      "partly rolled back (deployed: st_db; rolled back: st_web; service st_web: canaries aborted: a user requested it)",
      "deployed (undone by revision 4)",
      "deployed",
    ]);
  });

  test.for<[string, Parameters<typeof file>]>([
    ["is held", ["v2"]],
    ["is paused", ["bad", ""]],
    ["was rolled back automatically", ["bad", automatic, "v2"]],
    ["continued after failures", ["bad", "update_config: {failure_action: continue}", "v2"]],
    ["added a service that crashes", ["v2", "", "v2", "  new: {image: bad}"]],
    [
      "added a service that fits nowhere",
      ["v2", "", "v2", "  new: {image: a, deploy: {placement: {constraints: [node.id==x]}}}"],
    ],
  ])("never selects a deployment that %s", async ([, args]) => {
    for (const further of [[], [args], [args, ["v3", ""] as Parameters<typeof file>]]) {
      const { deploy, rollBack, running, stacks, swarm } = start();
      await deploy("v0", "");
      await deploy("v1", "");
      await deploy(...args);
      for (const next of further) {
        await stacks.deploy(defineStack(file(...next), true), { ...noOptions, message: "again" });
        await swarm.settle();
      }
      expect(await rollBack()).toMatchObject({ RollbackTo: 2 });
      expect([running(), swarm.liveTasks().length]).toEqual(["v1 v1 | v1", 3]);
    }
  });

  test("is not prevented by a service that was failing before", async () => {
    const { deploy, rollBack } = start();
    for (const version of ["v1", "v2", "v3"])
      await deploy(version, "", version, "  x: {image: bad}");
    expect(await rollBack()).toMatchObject({ RollbackTo: 2 });
  });

  test("goes further back when it is repeated, and never returns to a release that it left", async () => {
    const { deploy, rollBack, running } = start();
    for (const version of ["v1", "v2", "v3"]) await deploy(version, "");
    expect([(await rollBack()).RollbackTo, (await rollBack()).RollbackTo]).toEqual([2, 1]);
    await expect(rollBack()).rejects.toThrow(
      /no earlier revision that a rollback selects.*3 \(deployed, but undone by a later rollback\)/,
    );
    expect((await rollBack(3)).Warnings).toEqual([]);
    expect(running()).toBe("v3 v3 | v3");
  });

  test("says why it skips revisions that were deployed", async () => {
    const { deploy, rollBack, running } = start();
    for (const version of ["v1", "v2", "v3"]) await deploy(version, "");
    await rollBack(1);
    await expect(rollBack()).rejects.toThrow(
      "it skips 1 (deployed, but the same as the current revision), 2 (deployed, but undone by a later rollback), 3 (deployed, but undone by a later rollback); to restore one of these revisions, name it with --to",
    );
    await rollBack(2);
    expect(running()).toBe("v2 v2 | v2");
  });

  test("keeps its target when it is repeated before it has finished", async () => {
    const { deploy, rollBack, stacks } = start();
    for (const version of ["v1", "v2", "v3"]) await deploy(version, "");
    await stacks.rollBack("st", null, noOptions);
    expect(await rollBack()).toMatchObject({ RollbackTo: 2 });
  });

  test.for<[string, (spec: ServiceSpec) => ServiceSpec, string]>([
    ["a new image", withImage("v3"), "v2 v2 | v2"],
    ["scaling", scale(3), "v1 v1 | v1"],
    ["a restart", restart, "v1 v1 | v1"],
  ])("after %s by hand", async ([, change, expected]) => {
    const { deploy, rollBack, running, swarm } = start();
    for (const version of ["v1", "v2"]) await deploy(version, "");
    await swarm.update("st_web", change);
    await rollBack();
    expect(running()).toBe(expected);
  });

  test("completes a rollback of one service instead of undoing it", async () => {
    const { deploy, rollBack, rollBackWeb, running } = start();
    for (const version of ["v1", "v2"]) await deploy(version, "");
    await rollBackWeb();
    await rollBack();
    expect(running()).toBe("v1 v1 | v1");
  });

  test("to the held revision releases it without a hold", async () => {
    const { deploy, rollBack, running } = start();
    for (const version of ["v1", "v2"]) await deploy(version);
    await rollBack(2);
    expect(running()).toBe("v2 v2 | v2");
  });

  test.for([canary, "update_config: {order: start-first}"])(
    "keeps all replicas serving, and scaling starts no canaries: %s",
    async (settings) => {
      const { deploy, running, stacks, swarm, promote } = start();
      for (const version of ["v1", "v2"]) await deploy(version, settings);
      if (settings === canary) await promote();
      let servingMin = 2;
      swarm.cluster.store.watch(() => {
        const serving = swarm
          .liveTasks()
          .filter(
            ({ serviceName, status }) => serviceName === "st_web" && status.state === "running",
          );
        servingMin = Math.min(servingMin, serving.length);
      });
      await stacks.rollBack("st", null, noOptions);
      await swarm.update("st_web", scale(3));
      expect([running(), servingMin]).toEqual(["v1 v1 v1 | v1", 2]);
    },
  );
});

test("the rollback of a service to a revision has no canaries", async () => {
  const { deploy, promote, running, stacks, swarm } = start();
  for (const version of ["v1", "v2"]) await deploy(version);
  await promote();
  await stacks.rollBackService("st_web", 1);
  await swarm.settle();
  expect(running()).toBe("v1 v1 | v2");
});

describe("docker service rollback", () => {
  test.for<[string, (spec: ServiceSpec) => ServiceSpec, string]>([
    ["a second update", withImage("v3"), "v1 v1"],
    ["scaling", scale(3), "v1 v1 v1"],
    ["a restart", restart, "v1 v1"],
  ])("does not release held canaries after %s", async ([, change, expected]) => {
    const { deploy, rollBackWeb, running, swarm, webTaskIds } = start();
    await deploy("v1");
    const stable = webTaskIds();
    await deploy("v2", canary, "v1");
    await swarm.update("st_web", change);
    await rollBackWeb();
    expect(running()).toBe(`${expected} | v1`);
    expect(webTaskIds()).toEqual(expect.arrayContaining(stable));
    await expect(rollBackWeb()).rejects.toThrow("does not have a previous spec");
  });

  test.for(["rollBackWeb", "abortWeb"] as const)(
    "like an abort, restores renewed secrets: %s",
    async (undo) => {
      const { [undo]: undoUpdate, swarm } = start();
      const withSecret = (image: string, content: string) =>
        `services: {web: {image: ${image}, secrets: [key], deploy: {${canary}}}}
secrets: {key: {file: ${content}, labels: [shoal.renew=auto]}}`;
      await swarm.deploy(withSecret("v1", "one"));
      const stable = swarm.liveTasks();
      await swarm.deploy(withSecret("v2", "two"));
      const { id, meta, spec } = await swarm.backend.secrets.get("st_key");
      await swarm.backend.secrets.update(id, meta.version, { ...spec, data: btoa("three") });
      await swarm.settle();
      await undoUpdate();
      expect(swarm.liveTasks()).toEqual(stable);
      await expect(swarm.update("st_web", scale(2))).resolves.toBeUndefined();
    },
  );

  test("skips an update that has failed, and is refused after an abort", async () => {
    const { deploy, rollBackWeb, running, abortWeb } = start();
    for (const version of ["v1", "bad1", "bad2"]) await deploy(version, "", "v1");
    await rollBackWeb();
    expect(running()).toBe("v1 v1 | v1");
    await deploy("v2", canary, "v1");
    await abortWeb();
    await expect(rollBackWeb()).rejects.toThrow("does not have a previous spec");
    await expect(abortWeb()).rejects.toThrow(/it has no canaries that are held$/);
  });
});

test("an automatic rollback after two updates in a row returns to the version that ran", async () => {
  const { deploy, running, stacks } = start();
  await deploy("v1", automatic);
  await stacks.deploy(defineStack(file("bad1", automatic, "v1")), noOptions);
  await deploy("bad2", automatic, "v1");
  expect(running()).toBe("v1 v1 | v1");
});

describe("the abort of a deployment", () => {
  test.for([canary, blueGreen])(
    "restores the whole stack, and keeps its tasks: %s",
    async (labels) => {
      const { deploy, abort, running, swarm, webTaskIds, history } = start();
      await deploy("v1", labels, "v1", "  old: {image: a}");
      const stable = webTaskIds();
      await deploy("v2", labels, "v2", "  new: {image: a}");
      await deploy("v3", labels, "v2", "  new: {image: a}");
      await swarm.update("st_web", restart);
      expect(await abort()).toMatchObject({ Revision: 4, RollbackTo: 1 });
      expect([running(), webTaskIds()]).toEqual(["v1 v1 | v1", stable]);
      expect(await swarm.plan(file("v1", labels, "v1", "  old: {image: a}"), true)).toMatchObject({
        HasChanges: false,
      });
      expect((await history()).slice(2)).toEqual(["rolled back", "deployed"]);
      await expect(abort()).rejects.toThrow(/revision 4 is completely deployed/);
    },
  );

  test("switches back after a blue-green promotion", async () => {
    const { deploy, abort, running, stacks, webTaskIds } = start();
    await deploy("v1", blueGreen);
    const stable = webTaskIds();
    await deploy("v2", blueGreen);
    await stacks.promote("st");
    await abort();
    expect([running(), webTaskIds()]).toEqual(["v1 v1 | v1", stable]);
  });

  test("keeps a change that was made by hand before the deployment", async () => {
    const { deploy, abort, running, swarm } = start();
    await deploy("v1");
    await swarm.update("st_db", withImage("fix"));
    await deploy("v2");
    await abort();
    expect(running()).toBe("v1 v1 | fix");
  });

  test.for<[string, (spec: ServiceSpec) => ServiceSpec, string]>([
    ["keeps a new image", withImage("fix"), "v1 v1 | fix"],
    ["does not count a restart", restart, "v1 v1 | v1"],
  ])("between two deployments that it undoes, %s", async ([, change, expected]) => {
    const { deploy, abort, running, swarm } = start();
    for (const version of ["v1", "v2"]) await deploy(version);
    await swarm.update("st_db", change);
    await deploy("v3");
    await abort();
    expect(running()).toBe(expected);
  });

  test("keeps the tasks of an update that was promoted after a partial rollback", async () => {
    const { deploy, abort, promote, running, stacks, swarm, webTaskIds } = start();
    for (const version of ["v1", "v2"]) await deploy(version);
    await promote();
    await stacks.rollBackService("st_db", 1);
    await swarm.update("st_web", withImage("fix"));
    await swarm.backend.services.controlRollout("st_web", "promote");
    await swarm.settle();
    const stable = webTaskIds();
    await deploy("v3");
    await abort();
    expect([running(), webTaskIds()]).toEqual(["fix fix | v1", stable]);
  });

  test("does not release canaries that were held before the deployment", async () => {
    const { deploy, abort, running, swarm } = start();
    await deploy("v1");
    await swarm.update("st_web", withImage("v2:latest"));
    await deploy("v2");
    await abort();
    expect(running()).toBe("v1 v1 | v1");
  });

  test("restores services that were created without a revision of the stack", async () => {
    const { deploy, abort, running, swarm, history } = start();
    const { networks, services } = defineStack(file("v1"));
    for (const spec of networks) await swarm.backend.networks.create(spec);
    for (const spec of services) await swarm.backend.services.create(spec);
    await swarm.settle();
    await deploy("v2", canary, "v2", "  new: {image: a}");
    expect(await abort()).toMatchObject({ RollbackTo: null });
    expect([running(), swarm.liveTasks().length]).toEqual(["v1 v1 | v1", 3]);
    expect(await history()).toEqual(["rolled back", "deployed"]);
  });

  test.for([canary, blueGreen])("needs no revision that succeeded: %s", async (labels) => {
    const { deploy, abort, running, swarm, webTaskIds, history } = start();
    await deploy("v1", labels, "v1", "  x: {image: bad}\n  old: {image: a}");
    const stable = webTaskIds();
    for (const version of ["v2", "v3"])
      await deploy(version, labels, "v2", "  x: {image: bad}\n  new: {image: a}");
    expect((await history())[0]).toMatch(/^failed/);
    expect(await abort()).toMatchObject({ RollbackTo: null });
    expect([running(), webTaskIds()]).toEqual(["v1 v1 | v1", stable]);
    const first = file("v1", labels, "v1", "  x: {image: bad}\n  old: {image: a}");
    expect(await swarm.plan(first, true)).toMatchObject({ HasChanges: false });
  });

  test("ends the canaries of a single service's update if the only revision has failed", async () => {
    const { deploy, abort, running, swarm, webTaskIds, history } = start();
    await deploy("v1", canary, "v1", "  x: {image: bad}");
    const stable = webTaskIds();
    await swarm.update("st_db", withImage("fix"));
    await swarm.update("st_web", withImage("v2"));
    await abort();
    expect([running(), webTaskIds()]).toEqual(["v1 v1 | fix", stable]);
    expect((await history())[0]).toMatch(/^failed/);
  });

  test("is refused with a command that works", async () => {
    const { deploy, abort, abortWeb, rollBack, running, swarm, stacks } = start();
    await expect(abort()).rejects.toThrow("nothing found in stack");
    await deploy("bad");
    await expect(abort()).rejects.toThrow("no earlier version of the stack has run");
    for (const version of ["v1", "v2"]) await deploy(version, "");
    await expect(abort()).rejects.toThrow('run "shoal stack rollback st"');
    await stacks.rollBack("st", null, noOptions);
    await expect(stacks.abort("st", noOptions)).rejects.toThrow("is itself a rollback");
    await rollBack();
    await deploy("v1");
    await swarm.update("st_web", withImage("v3"));
    await expect(abort()).rejects.toThrow('run "shoal service abort st_web"');
    await abortWeb();
    expect(running()).toBe("v1 v1 | v1");
  });
});

test("a promotion applies to all canaries of the stack, or to none", async () => {
  const { deploy, promote, abort, abortWeb, running, stacks, swarm } = start();
  const api = (image: string) => `  api: {image: ${image}, deploy: {${canary}}}`;
  await deploy("v1", canary, "v1", api("v1"));
  await expect(promote()).rejects.toThrow("none of its services has canaries");
  await stacks.deploy(defineStack(file("v2", canary, "v2", api("v2"))), noOptions);
  await expect(promote()).rejects.toThrow("not all running yet");
  await swarm.settle();
  await abortWeb();
  await expect(promote()).rejects.toThrow(/rolled back: st_web\); run "shoal stack abort st"/);
  await abort();
  expect(running()).toBe("v1 v1 | v1");
  await deploy("v3", canary, "v3", api("v3"));
  expect(await promote()).toEqual({ Services: ["st_api", "st_web"], Revision: 4 });
  expect(new Set(swarm.liveTasks().map(({ spec }) => spec.container.image))).toEqual(
    new Set(["v3:latest"]),
  );
});
