/** Atomic deployments, with the real controllers. */

import { describe, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import type { Task } from "../../../model/task.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { findServiceTroubles } from "../../alerts/detection/service-troubles.ts";
import { describeTrouble, Findings } from "../../alerts/detection/trouble.ts";
import { selectRunSpec } from "../../console/control/runs.ts";
import { newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";

interface Version {
  readonly web?: string;
  readonly worker?: string;
  readonly step?: string;
  readonly labels?: string;
  readonly rest?: string;
}

function file(image: string, version: Version = {}): string {
  const { web = image, worker = image, step = "migrate", labels = "", rest = "" } = version;
  return `
services:
  worker: {image: '${worker}'}
  cron:
    image: '${image}'
    deploy: {mode: replicated-job, labels: {shoal.schedule: '@yearly'}}
  web:
    image: '${web}'
    depends_on: [db]
    pre_start: [{command: [${step}]}]
    deploy: {replicas: 2, labels: {${labels}}}
  db: {image: 'db:1'}
${rest}`;
}

async function deployed(version?: Version): Promise<ReleaseFixture> {
  const stack = new ReleaseFixture();
  await stack.deployAtomically(file("app:1", version));
  expect(await stack.outcomes()).toEqual(["deployed"]);
  stack.events.length = 0;
  stack.runs.length = 0;
  return stack;
}

async function expectVersion(stack: ReleaseFixture, image: string): Promise<void> {
  for (const name of ["st_web", "st_worker"]) await stack.kill(name);
  expect([...stack.images("st_web"), ...stack.images("st_worker")]).toEqual([image, image, image]);
  expect(stack.service("st_cron").spec.task.container.image).toBe(image);
}

function describeAlerts(stack: ReleaseFixture) {
  const [findings, view] = [new Findings(false), stack.cluster.store.view()];
  runToCompletion(findServiceTroubles(findings, view, stack.cluster.clock.now()));
  return findings.troubles.map((trouble) => ({ rule: trouble.rule, ...describeTrouble(trouble) }));
}

test("a constraint that no node meets fails a deployment before its step runs", async () => {
  const stack = await deployed();
  const constrained = (replicas: number) =>
    file("app:2").replace(
      "worker: {image: 'app:2'}",
      `worker: {image: 'app:1', deploy: {replicas: ${replicas}, placement: {constraints: [node.role==wroker]}}}`,
    );
  await stack.deployAtomically(constrained(1));
  expect(stack.events).toEqual([]);
  const [, failed] = await stack.backend.stacks.history("st");
  expect(failed?.Deployment?.Failure).toMatchObject({
    Message: 'service st_worker fits on no node: no node meets the constraint "node.role==wroker"',
    Diagnosis: { Code: "no-suitable-node" },
  });

  await stack.deployAtomically(constrained(0));
  expect((await stack.outcomes()).at(-1)).toBe("deployed");
});

describe("a good release", () => {
  test("starts a new database before the step, and the other services after it", async () => {
    const stack = new ReleaseFixture();
    await stack.deployAtomically(file("app:1"));
    expect(stack.events.slice(0, 2)).toEqual(["start st_db db:1", "start st_web app:1 migrate"]);
    await expectVersion(stack, "app:1");
  });

  test("has its images on the nodes of all new tasks, and runs its step, before a task stops", async () => {
    const stack = await deployed();
    const pulled = new Set<string>();
    const started = new Set<string>();
    stack.cluster.store.watch(({ changes }) => {
      for (const { table, after: task } of changes) {
        if (table !== "tasks" || task?.spec.container.image !== "app:2") continue;
        const place = `${task.serviceName} ${task.nodeId}`;
        if (task.oneOff?.kind === "pull" && stack.events.length === 0) pulled.add(place);
        if (task.oneOff === undefined && task.status.state === "running") started.add(place);
      }
    });
    await stack.deployAtomically(file("app:2"));
    expect(stack.events[0]).toBe("start st_web app:2 migrate");
    expect(started.size).toBe(3);
    expect([...pulled]).toEqual(expect.arrayContaining([...started]));
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
    expect(stack.liveTasks().filter(({ oneOff }) => oneOff)).toEqual([]);
    await expectVersion(stack, "app:2");
  });

  test("runs a job that an unchanged service awaits before it stops the job's database", async () => {
    const withDatabase = (image: string) => `
services:
  db: {image: '${image}'}
  migrate: {image: 'app:1', depends_on: [db], deploy: {mode: replicated-job}}
  web: {image: 'app:1', depends_on: {migrate: {condition: service_completed_successfully}}}`;
    const stack = new ReleaseFixture();
    await stack.deployAtomically(withDatabase("db:1"));
    stack.events.length = 0;
    await stack.begin(withDatabase("db:2"));
    await stack.cluster.clock.advance(1_500);
    expect(stack.events).toEqual(["start st_migrate app:1"]);
    await stack.settle();
    await stack.settle();
    expect(stack.images("st_db")).toEqual(["db:2"]);
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
  });

  test("runs a job that no service awaits after the update of the job's database", async () => {
    const withDatabase = (image: string) => `
services:
  db: {image: '${image}'}
  report: {image: 'app:1', deploy: {mode: replicated-job}}
  seed: {image: 'app:1', depends_on: [db], deploy: {mode: replicated-job}}`;
    const stack = new ReleaseFixture();
    await stack.deployAtomically(withDatabase("db:1"));
    stack.events.length = 0;
    await stack.deployAtomically(withDatabase("db:2"));
    expect(stack.events.filter((event) => !event.includes("report"))).toEqual([
      "stop st_db db:1",
      "start st_db db:2",
      "start st_seed app:1",
    ]);
    expect(stack.events.indexOf("start st_report app:1")).toBeLessThan(2);
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
  });

  test.each([
    ["fails", "image: 'crash:2', deploy: {replicas: 2, update_config: {delay: 10s}}", []],
    ["is held", "image: 'db:2', deploy: {labels: {shoal.canary: '1'}}", ["st_seed app:2"]],
  ])(
    "if the update of a job's database %s, the job does not wait for ever",
    async (_, settings, runs) => {
      const withDatabase = (text: string, jobImage: string) => `
services:
  db: {${text}}
  seed: {image: '${jobImage}', depends_on: [db], deploy: {mode: replicated-job}}`;
      const stack = new ReleaseFixture();
      await stack.deployAtomically(withDatabase("image: 'db:1', deploy: {replicas: 2}", "app:1"));
      stack.runs.length = 0;
      await stack.deployAtomically(withDatabase(settings, "app:2"));
      await stack.settle();
      expect([stack.runs, stack.images("st_db")[0]]).toEqual([runs, "db:1"]);
      expect(stack.service("st_seed").release ?? null).toBeNull();
    },
  );

  test("is joined by its repetition, and prunes last", async () => {
    const stack = await deployed({ rest: "  old: {image: 'old:1'}" });
    const text = file("app:2", { step: "slow" });
    await stack.deployAtomically(text, true);
    expect(await stack.begin(text, true)).toMatchObject({ Revision: 2, IsAtomic: true });
    expect(stack.images("st_old")).toEqual(["old:1"]);
    await stack.cluster.clock.advance(600_000);
    expect(stack.runs).toEqual(["st_web app:2 slow"]);
    expect(() => stack.service("st_old")).toThrow("not found");
  });

  test("lets a scheduled job run its old version during the step", async () => {
    const stack = await deployed();
    await stack.deployAtomically(file("app:2", { step: "slow" }));
    await stack.update("st_cron", (spec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } }));
    expect(stack.runs).toEqual(["st_web app:2 slow", "st_cron app:1"]);
  });

  test.each([true, false])("takes over from one in progress (atomic: %s)", async (isAtomic) => {
    const stack = await deployed();
    await stack.deployAtomically(file("app:2", { step: "slow" }));
    await (isAtomic ? stack.deployAtomically(file("app:3")) : stack.deploy(file("app:3")));
    await stack.cluster.clock.advance(600_000);
    expect(stack.runs).toEqual(["st_web app:2 slow", "st_web app:3 migrate"]);
    expect(await stack.outcomes()).toEqual(["deployed", "superseded", "deployed"]);
    await expectVersion(stack, "app:3");
  });
});

describe("a failed release", () => {
  const job = (image: string) =>
    `  seed: {image: '${image}', deploy: {mode: replicated-job, restart_policy: {condition: none}}}
  api: {image: 'api:1', deploy: {labels: {shoal.depends_on: 'seed:completed'}}}`;

  test.each<[string, Version, RegExp, boolean]>([
    ["an image", { worker: "missing:2" }, /^image missing:2 of service st_worker could not/, false],
    [
      "a step",
      { step: "broken" },
      /^service st_web: release step 1 of 1 \(task \w+\) exited with code 3$/,
      false,
    ],
    ["an awaited job", { rest: job("broken:1") }, /^service st_seed: the job has failed/, false],
    ["a worker", { worker: "crash:2" }, /^service st_worker: failure or early/, true],
    [
      "a canary",
      { web: "crash:2", labels: "shoal.canary: '1'" },
      /^service st_web: canaries/,
      true,
    ],
    ["a new service", { rest: "  api: {image: 'crash:1'}" }, /^service st_api: its tasks do/, true],
  ])("returns every service after the failure of %s", async (_, version, message, hasReplaced) => {
    const stack = await deployed();
    await stack.begin(file("app:2", version));
    await stack.settle();
    expect(describeAlerts(stack)).toContainEqual(
      expect.objectContaining({ cause: expect.stringContaining("was undone in all services") }),
    );
    const history = await stack.backend.stacks.history("st");
    expect(history.map(({ Outcome }) => Outcome)).toEqual(["deployed", "rolled back", "deployed"]);
    expect(history[1]?.Rollout?.Message).toMatch(message);
    expect(stack.events.some((event) => event.startsWith("stop"))).toBe(hasReplaced);
    expect(stack.cluster.store.view().table("services").size).toBe(4);
    expect(new Set(stack.runs).size).toBe(stack.runs.length);
    await expectVersion(stack, "app:1");
  });

  test("names the canary that has failed, although the abort removes it", async () => {
    const stack = await deployed();
    await stack.deployAtomically(file("app:2", { web: "crash:2", labels: "shoal.canary: '1'" }));
    const { Task: task } = (await stack.backend.stacks.history("st"))[1]?.Rollout ?? {};
    expect(task?.Service).toBe("st_web");
    expect(
      describeAlerts(stack)
        .map(({ cause }) => cause)
        .join("\n"),
    ).toBe(
      `revision 2 of stack st was undone in all services; service st_web: canaries aborted: canary task ${task?.ID} has ended (failed) with exit code 3: task: non-zero exit (3)`,
    );
  });

  test("returns when the node of its step is lost, and does not repeat the step", async () => {
    const stack = await deployed();
    await stack.deployAtomically(file("app:2", { step: "slow" }));
    await stack.losePower(stack.runningStep().nodeId ?? "");
    expect(await stack.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
    expect(stack.runs).toEqual(["st_web app:2 slow"]);
  });

  test("returns if its manager stops between two writes", async () => {
    const stack = await deployed();
    await new Promise<void>((stopped) => {
      stack.linearize = async () => {
        if (stack.service("st_worker").release == null) return;
        stack.linearize = async () => {};
        stopped();
        await new Promise(() => {});
      };
      void stack.begin(file("app:2"));
    });
    await stack.cluster.clock.advance(120_000);
    expect(await stack.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
    expect(stack.events).toEqual([]);
    await expectVersion(stack, "app:1");
  });

  test("returns with the rights of its deployer, more often than the history is long", async () => {
    const stack = new ReleaseFixture();
    const rights = { stacks: ["st"], shares: [], ports: [], grants: [] };
    const { stacks } = stack.addUser({ name: "ci", role: "deployer", ...rights });
    for (let version = 1; version <= 12; version += 1) {
      const text = file(`app:${version}`, version === 1 ? {} : { worker: "crash:1" });
      await stacks.deploy(defineStack(text), { ...noOptions, atomic: { wantsBackup: false } });
      await stack.settle();
    }
    await expectVersion(stack, "app:1");
  });

  test("starts nothing if the stack has never run, until a release succeeds", async () => {
    const stack = new ReleaseFixture();
    await stack.deployAtomically(file("app:1", { step: "broken" }));
    await stack.deployAtomically(file("app:2", { step: "broken" }));
    expect(await stack.outcomes()).toEqual(["failed", "failed"]);
    await expect(stack.backend.stacks.abort("st", noOptions)).rejects.toThrow("no earlier version");
    await stack.backend.stacks.rollBack("st", 1, noOptions);
    await stack.settle();
    expect(stack.images("st_web")).toEqual([]);
    await stack.deployAtomically(file("app:2"));
    await expectVersion(stack, "app:2");
  });

  test("keeps a service that it was to prune in the revision that a later rollback restores", async () => {
    const stack = await deployed({ rest: "  old: {image: 'old:1'}" });
    await stack.deployAtomically(file("app:2", { step: "broken" }), true);
    await stack.deployAtomically(file("app:3"), true);
    await stack.backend.stacks.rollBack("st", null, noOptions);
    await stack.settle();
    expect(stack.images("st_old")).toEqual(["old:1"]);
  });

  test("of a first deployment warns about a late service, and repeats no step that has succeeded", async () => {
    const stack = new ReleaseFixture();
    const rest =
      "  cache: {image: 'redis:7'}\n  api: {image: 'api:1', pre_start: [{command: [seed]}]}";
    for (const image of ["app:1", "app:2"]) {
      const { Warnings } = await stack.begin(file(image, { step: "slow-broken", rest }));
      expect(Warnings).toEqual([
        expect.stringMatching(/^the new service st_cache starts only after the migration of st_/),
      ]);
      await stack.cluster.clock.advance(700_000);
    }
    expect(stack.runs.filter((run) => run.startsWith("st_api"))).toHaveLength(1);
  });

  test("does not bring back the services of a stack that is being removed", async () => {
    const stack = await deployed();
    await stack.deployAtomically(file("app:2", { step: "slow" }));
    await stack.backend.services.remove("st_worker");
    await stack.settle();
    expect(() => stack.service("st_worker")).toThrow("not found");
    expect(stack.service("st_web").spec.task.container.image).toBe("app:1");
  });
});

test("a release that has succeeded stays the last good one after a crash", async () => {
  const stack = await deployed();
  await stack.begin(file("app:2"));
  await stack.cluster.clock.advance(20_000);
  const [worker] = stack.cluster.running(stack.service("st_worker").id);
  const status = {
    ...present(worker, "the worker").status,
    state: "failed",
    appliedAt: stack.cluster.clock.now(),
  } as const;
  stack.cluster.proposer.commit([updateRow("tasks", present(worker, "the worker"), { status })]);
  await stack.cluster.clock.advance(6_000);
  await stack.deployAtomically(file("app:3", { step: "broken" }));
  await expectVersion(stack, "app:2");
});

describe("after shoal secret update", () => {
  const withSecret = (image: string, step = "migrate") => `
services: {web: {image: '${image}', secrets: [pw], pre_start: [{command: [${step}]}]}}
secrets: {pw: {external: true}}`;
  async function open() {
    const stack = new ReleaseFixture();
    const { secrets } = stack.backend;
    const spec = { name: "pw", labels: {}, data: btoa("first"), templating: null };
    await secrets.create(spec);
    await stack.deployAtomically(withSecret("app:1"));
    const update = async (content: string) => {
      const { id, meta } = await secrets.get("pw");
      await secrets.update(id, meta.version, { ...spec, data: btoa(content) }, true);
      await stack.cluster.clock.advance(20_000);
    };
    const describeTask = async () => {
      const { container } = present(
        stack.cluster.running(stack.service("st_web").id)[0],
        "a task",
      ).spec;
      return `${container.image} ${atob((await secrets.get(container.secrets[0]?.id ?? "")).spec.data)}`;
    };
    return { stack, update, describeTask };
  }

  test("a failed step replaces no task, and a rollback keeps the new content", async () => {
    const { stack, update, describeTask } = await open();
    await stack.deployAtomically(withSecret("app:2"));
    await update("second");
    await update("third");
    stack.events.length = 0;
    await stack.deployAtomically(withSecret("app:3", "broken"));
    expect(stack.events).toEqual(["start st_web app:3 broken"]);
    await stack.backend.stacks.rollBack("st", null, noOptions);
    await stack.settle();
    expect(await describeTask()).toBe("app:1 third");
  });

  test.each([
    ["slow", "app:2 second", ["deployed", "deployed"]],
    ["slow-broken", "app:1 second", ["deployed", "rolled back", "deployed"]],
  ])("during the step %s, the stack ends with the new content", async (step, task, outcomes) => {
    const { stack, update, describeTask } = await open();
    await stack.deployAtomically(withSecret("app:2", step));
    await update("second");
    await stack.cluster.clock.advance(600_000);
    expect([await describeTask(), await stack.outcomes()]).toEqual([task, outcomes]);
    await stack.deployAtomically(withSecret("app:3", "broken"));
    expect(await describeTask()).toBe(task);
  });
});

test.each(["promotion", "rollback", "step"])("a %s wakes a sleeping dependency", async (kind) => {
  const labels = "shoal.canary: '1'";
  const stack = await deployed({ labels });
  const promote = async () => {
    await stack.backend.stacks.promote("st");
    await stack.settle();
  };
  if (kind !== "step") await stack.deployAtomically(file("app:2", { labels }));
  if (kind === "rollback") await promote();
  const db = stack.service("st_db");
  const since = stack.cluster.clock.now();
  const sleep = { id: "s", phase: "asleep", since, specVersion: db.specVersion } as const;
  stack.cluster.proposer.commit([updateRow("services", db, { sleep })]);
  await stack.settle();
  expect(stack.images("st_db")).toEqual([]);
  if (kind === "step") await stack.deployAtomically(file("app:2", { labels }));
  if (kind === "rollback") await stack.backend.stacks.rollBack("st", null, noOptions);
  else await promote();
  await stack.settle();
  const image = kind === "rollback" ? "app:1" : "app:2";
  expect(stack.images("st_web")).toEqual([image, image]);
});

test("a deployment fails if an update waits for a dependency that has stopped", async () => {
  const labels = "shoal.canary: '1'";
  const stack = await deployed({ labels });
  await stack.deployAtomically(file("app:2", { labels }));
  const startMs = ({ serviceName }: Task) => (serviceName === "st_db" ? null : 50);
  stack.cluster.plan = { ...stack.cluster.plan, startMs };
  await stack.kill("st_db");
  await stack.backend.stacks.promote("st");
  await stack.cluster.clock.advance(700_000);
  const [, failed] = await stack.backend.stacks.history("st");
  expect(failed?.Rollout?.Message).toContain(
    "still waits for service st_db to run after 10 minutes",
  );
});

test("a console has the serving version while the new one waits", async () => {
  const stack = await deployed();
  await stack.deployAtomically(file("app:2", { step: "slow" }));
  const { task } = selectRunSpec(stack.cluster.store.view(), stack.service("st_web"));
  expect(task.container.image).toBe("app:1");
});

describe("the name of a renewed secret", () => {
  const withSecret = (content: string, image: string) => `
services: {web: {image: '${image}', secrets: [pw]}}
secrets: {pw: {file: ${content}, labels: {shoal.renew: auto}}}`;
  const readSecret = (stack: ReleaseFixture) =>
    [...stack.cluster.store.view().table("secrets").by("name", "st_pw")].map(({ spec }) =>
      atob(spec.data),
    );

  test.each([true, false])("returns to the restored content (atomic: %s)", async (isAtomic) => {
    const stack = new ReleaseFixture();
    await stack.deploy(withSecret("right", "app:1"));
    if (isAtomic) await stack.deployAtomically(withSecret("wrong", "crash:1"));
    else {
      await stack.deploy(withSecret("wrong", "crash:1"));
      const { Warnings } = await stack.backend.stacks.abort("st", noOptions);
      expect(Warnings).toEqual([expect.stringContaining("st_pw has its earlier content again")]);
      await stack.settle();
    }
    expect(readSecret(stack)).toEqual(["right"]);
    expect((await stack.plan(withSecret("right", "app:1"))).HasChanges).toBe(false);
    await stack.update("st_web", (spec) => spec);
    await stack.deploy(withSecret("next", "app:1"));
    expect(readSecret(stack)).toEqual(["next"]);
  });

  test("returns on the advised abort after the service has rolled itself back", async () => {
    const stack = new ReleaseFixture();
    const rollsBack = (text: string) =>
      text.replace("[pw]", "[pw], deploy: {update_config: {failure_action: rollback}}");
    await stack.deploy(rollsBack(withSecret("right", "app:1")));
    await stack.deploy(rollsBack(withSecret("wrong", "crash:1")));
    const { Advice } = (await stack.backend.stacks.history("st")).at(-1) ?? {};
    expect(Advice).toMatch(/^The secret st_pw still has .*"shoal stack abort st"/);
    await stack.backend.stacks.abort("st", noOptions);
    expect(readSecret(stack)).toEqual(["right"]);
  });

  test("stays, with a warning, while another service uses the newer content", async () => {
    const stack = new ReleaseFixture();
    await stack.deploy(withSecret("right", "app:1"));
    await stack.deploy(withSecret("wrong", "crash:1"));
    const { spec } = stack.service("st_web");
    await stack.backend.services.create({ ...spec, name: "other", labels: {} });
    const { Warnings } = await stack.backend.stacks.abort("st", noOptions);
    expect(Warnings).toEqual([expect.stringContaining("secret st_pw keeps its newer content")]);
    expect(readSecret(stack)).toEqual(["wrong"]);
  });
});

test("a plain deployment that fails names the services that it leaves behind, and an abort returns them", async () => {
  const stack = await deployed();
  await stack.deploy(file("app:2", { web: "crash:2", labels: "shoal.canary: '1'" }));
  const advice =
    'Services st_cron, st_worker still have the version of the failed revision 2. Run "shoal stack abort st" to return all services to their last good version.';
  expect((await stack.backend.stacks.history("st")).at(-1)?.Advice).toBe(advice);
  expect(describeAlerts(stack)).toMatchObject([{ advice: expect.stringContaining(advice) }]);
  await stack.backend.stacks.abort("st", noOptions);
  await stack.settle();
  await expectVersion(stack, "app:1");
});

test("the advice on a service whose deployment has failed begins with its stack", async () => {
  const stack = await deployed();
  await stack.deploy(file("app:2", { worker: "crash:2" }));
  const [view, now] = [stack.cluster.store.view(), stack.cluster.clock.now()];
  expect(runToCompletion(assessService(stack.service("st_worker"), view, now)).advice).toMatch(
    /^Services st_cron, st_web still have .*"shoal stack abort st".* For this service alone: Run/,
  );
});

test("--backup is refused if no volume has backups, and nothing changes", async () => {
  const stack = await deployed();
  const { index } = stack.cluster.store.view();
  const options = { ...noOptions, atomic: { wantsBackup: true } };
  await expect(stack.backend.stacks.deploy(defineStack(file("app:2")), options)).rejects.toThrow(
    "none of its volumes has backups",
  );
  expect(stack.cluster.store.view().index).toBe(index);
});

test("--backup is refused for a volume that is not ready, which a deployment without it ignores", async () => {
  const rest =
    "  store: {image: 'db:1', volumes: ['data:/d']}\nvolumes: {data: {labels: [shoal.volume=pinned]}}";
  const stack = await deployed();
  const labels = { "shoal.volume": "pinned", "shoal.backup": "offsite" };
  const location = { nodeId: "n1", nodeName: "n1", copyId: "copy", state: "creating" } as const;
  const volume = newManagedVolume({ id: "data", name: "st_data", labels, ...location });
  stack.cluster.proposer.commit([insertRow("volumes", volume)]);
  const deploy = (wantsBackup: boolean) =>
    stack.backend.stacks.deploy(defineStack(file("app:2", { rest })), {
      ...noOptions,
      atomic: { wantsBackup },
    });
  await expect(deploy(true)).rejects.toThrow(/the volume is creating; .* without --backup$/);
  expect(stack.service("st_web").spec.task.container.image).toBe("app:1");
  await deploy(false);
  expect(stack.service("st_web").spec.task.container.image).toBe("app:2");
});
