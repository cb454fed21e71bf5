/** Checks plans, deployments and revisions against what the real controllers then do. */
import { describe, expect, test } from "vitest";
import type { Random } from "../../../lib/random.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { formatSlot, type Task } from "../../../model/task.ts";
import { insertRow } from "../../../store/actions.ts";
import { newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { withAllowedStacks } from "../../volumes/model/volume-owner.ts";
import type { PlanJson } from "../model/stack-plan.ts";
import { defineStack, noOptions, planOptions, StackFixture } from "./testing/stack-fixture.ts";

const web = (keys = "", rest = "") => `services:\n  web: {image: a, ${keys}}\n${rest}`;
const warnings = (plan: PlanJson) =>
  plan.Services.flatMap(({ Warnings }) => Warnings.map(({ Message }) => Message));
const withContainer = (changes: object) => (spec: ServiceSpec) => ({
  ...spec,
  task: { ...spec.task, container: { ...spec.task.container, ...changes } },
});
const scale = (replicas: number) => (spec: ServiceSpec) => ({
  ...spec,
  mode: { kind: "replicated", replicas } as const,
});

/** The values that each key can have. `deploy.` keys go under `deploy`, and P is a free port. */
const choices: Readonly<Record<string, readonly string[]>> = {
  image: ["a", "a:2", `"a:2@sha256:${"1".repeat(64)}"`],
  environment: ["", "[A=1, B=$$x]", "{B: $$x, A: 1}", "[A=2, 'C=\"no\": #']"],
  command: ["", "sleep 1"],
  stop_grace_period: ["", "10s", "1500ms"],
  healthcheck: ["", "{test: 'true', interval: 2s}", "{disable: true}"],
  ports: ["", "['P:80']", "['P:81']", "[80]"],
  networks: ["", "[front]", "{front: {aliases: [www]}, default: null}"],
  volumes: [
    "",
    "['data:/data']",
    "['/tmp:/tmp:ro', {type: tmpfs, target: /t, tmpfs: {size: 1048576}}]",
  ],
  secrets: ["", "[key]", "[{source: key, target: k, mode: 0400}]"],
  labels: ["", "[a=1]"],
  "deploy.replicas": ["", "0", "2", "4"],
  "deploy.labels": ["", "[a=1]", "{b: ''}"],
  "deploy.placement": [
    "",
    "{constraints: [node.hostname!=n1]}",
    "{constraints: [node.hostname==n1]}",
  ],
  "deploy.update_config": ["", "{parallelism: 2, order: start-first}"],
  "deploy.restart_policy": ["", "{condition: any}", "{delay: 1s}"],
  "deploy.resources": ["", "{limits: {cpus: '0.25', memory: 64M}}"],
};

/** Returns two files. The second one changes about one key of each service. */
function generatePair(random: Random): string[] {
  const pick = (values: readonly string[]) => values[random.below(values.length)] ?? "";
  const services = [0, 1, 2, 3].map(() =>
    Object.entries(choices).map(([key, values]) => [key, pick(values)]),
  );
  return [0, 1].map((version) => {
    const lines = services.flatMap((settings, index) => {
      if (random.below(8) === 0 && index > 0) return [];
      const current = settings
        .map(([key = "", value]) => [
          key,
          version > 0 && random.below(8) === 0 ? pick(choices[key] ?? []) : value,
        ])
        .filter(([key, value]) => value !== "" && !(index === 3 && key === "deploy.replicas"))
        .map(([key, value]) => `${key}: ${value?.replace("P:", `${8000 + index}:`)}`);
      const deploy = current
        .filter((line) => line.startsWith("deploy."))
        .map((line) => line.slice(7));
      const keys = current.filter((line) => !line.startsWith("deploy."));
      return `  s${index}: {${keys.join(", ")}, deploy: {${[...deploy, ...(index === 3 ? ["mode: global"] : [])].join(", ")}}}`;
    });
    const secret = `{file: content${version * random.below(2)}, labels: [shoal.renew=auto]}`;
    return `services:\n${lines.join("\n")}\nnetworks: {front: {attachable: true}}\nvolumes: {data: {}}\nsecrets: {key: ${secret}}`;
  });
}

const pairCount = Number(process.env["PLAN_PAIRS"] ?? 25);
test.each(Array.from({ length: pairCount }, (_, index) => index + 1))(
  "the plan names exactly the tasks that the deployment changes (seed %i)",
  async (seed) => {
    const swarm = new StackFixture(seed);
    const slotName = (task: Task) => `${task.serviceName}.${formatSlot(task)}`;
    for (const file of generatePair(createTestRandom(seed))) {
      const [before, digest] = [swarm.liveTasks(), swarm.cluster.store.digest()];
      const tasks = (await swarm.plan(file, true)).Services.flatMap(({ Tasks }) => Tasks);
      expect(swarm.cluster.store.digest()).toBe(digest);
      await swarm.deploy(file, true);
      const after = swarm.liveTasks();
      const missing = (from: readonly Task[], to: readonly Task[]) =>
        from.filter(({ id }) => !to.some((task) => task.id === id));
      expect(tasks.flatMap(({ ID }) => ID ?? []).sort(), file).toEqual(
        missing(before, after)
          .map(({ id }) => id)
          .sort(),
      );
      const started = tasks.filter(({ Action }) => Action !== "remove").map(({ Name }) => Name);
      expect(started.sort(), file).toEqual(missing(after, before).map(slotName).sort());
      expect(await swarm.plan(file, true), file).toMatchObject({ HasChanges: false });
      const { File, Warnings } = await swarm.backend.stacks.file("st", true);
      expect(Warnings, File).toEqual([]);
      expect(await swarm.plan(File, true), File).toMatchObject({ HasChanges: false, Warnings: [] });
    }
  },
);

describe("a plan", () => {
  test("shows changed fields, and values of variables only on request", async () => {
    const swarm = new StackFixture();
    await swarm.deploy(web("environment: [A=old]"));
    const stack = defineStack(web("environment: [A=new], deploy: {replicas: 2}"));
    const changes = async (showValues: boolean) =>
      (await swarm.backend.stacks.plan(stack, { ...planOptions, showValues })).Services[0]?.Changes;
    const names = { Field: "TaskTemplate.ContainerSpec.Env.A", Key: "environment.A" };
    expect(await changes(false)).toEqual([
      {
        Field: "Mode.Replicated.Replicas",
        Key: "deploy.replicas",
        Old: "1",
        New: "2",
        Hidden: false,
      },
      { ...names, Old: "(hidden)", New: "(hidden)", Hidden: true },
    ]);
    expect(await changes(true)).toContainEqual({ ...names, Old: "old", New: "new", Hidden: false });
  });

  test("counts the room that replaced tasks free, and reports what does not fit", async () => {
    const swarm = new StackFixture();
    const file = (user: string, replicas: number) =>
      web(`user: ${user}, deploy: {replicas: ${replicas}, resources: {reservations: {cpus: '3'}}}`);
    await swarm.deploy(file("a", 3));
    expect(await swarm.plan(file("b", 3))).toMatchObject({ Fits: true });
    const Reason = expect.stringContaining("insufficient resources on 3 nodes");
    expect(await swarm.plan(file("b", 5))).toMatchObject({
      Fits: false,
      Services: [{ Unschedulable: [{ Tasks: 2, Reason }] }],
    });
  });

  test("lists no tasks of the HTTP proxy under a removed service", async () => {
    const swarm = new StackFixture();
    await swarm.deploy(web("", "  old: {image: a}"));
    const file = web("deploy: {labels: [shoal.http=shop.test:80]}");
    const { Services } = await swarm.plan(file, true);
    expect(Services.find(({ Name }) => Name === "st_old")?.Tasks).toMatchObject([
      { Action: "remove", Name: "st_old.1" },
    ]);
  });

  test("reports a moved tag and replicas that were set by hand", async () => {
    const swarm = new StackFixture();
    const file = (digit: string, replicas = 1) =>
      `services: {web: {image: "a:1@sha256:${digit.repeat(64)}", deploy: {replicas: ${replicas}}}}`;
    await swarm.deploy(file("1"));
    expect(warnings(await swarm.plan(file("1", 2)))).toEqual([]);
    await swarm.update("st_web", scale(3));
    expect(warnings(await swarm.plan(file("2")))).toEqual([
      expect.stringMatching(/tag a:1 has moved from sha256:1+ to sha256:2+/),
      expect.stringContaining("scaled by hand from 1 to 3 replicas"),
    ]);
  });

  test("warns of a backup secret that does not exist, as the deployment does", async () => {
    const swarm = new StackFixture();
    const file = web("volumes: ['data:/d']", "volumes: {data: {labels: [shoal.backup=ofsite]}}");
    const warning = expect.stringContaining("volume st_data is not backed up: secret ofsite");
    expect((await swarm.plan(file)).Warnings).toEqual([warning]);
    expect((await swarm.deploy(file)).Warnings).toEqual([warning]);
  });

  const onNode = (node: string, volume: string, labels = "") =>
    web(
      `volumes: ['${volume}:/d'], deploy: {placement: {constraints: [node.hostname==${node}]}}`,
      `volumes: {${volume}: {labels: [${labels}]}}`,
    );
  test.each([
    [
      onNode("n2", "data"),
      ["the data of volume st_data is left behind on node n1, because its task moves to node n2"],
    ],
    [
      onNode("n1", "other"),
      [
        "at /d, the new tasks get the new, empty volume st_other instead of the data of volume st_data",
        "the data of volume st_data is left behind on node n1, where no task will use it",
      ],
    ],
    [web("user: b, volumes: ['data:/d']", "volumes: {data: {}}"), []],
  ])("reports data that is left behind: %j", async (file, expected) => {
    const swarm = new StackFixture();
    await swarm.deploy(onNode("n1", "data"));
    expect(warnings(await swarm.plan(file))).toEqual(
      expected.map((text) => expect.stringContaining(text)),
    );
  });

  test.each([
    ["follow", true, ["the managed volume st_data moves with its data from node n1 to node n2"]],
    ["pinned", false, ["the update would fail, because a new task does not start"]],
  ])("never leaves the data of a managed volume behind: %s", async (mode, Fits, expected) => {
    const swarm = new StackFixture();
    const volume = { id: "v", name: "st_data", labels: { "shoal.volume": mode }, copyId: "c" };
    swarm.cluster.proposer.commit([
      insertRow(
        "volumes",
        newManagedVolume({ ...volume, state: "ready", nodeId: "n1", nodeName: "n1" }),
      ),
    ]);
    await swarm.deploy(onNode("n1", "data", `shoal.volume=${mode}`));
    const plan = await swarm.plan(onNode("n2", "data", `shoal.volume=${mode}`));
    expect([plan.Fits, warnings(plan)]).toEqual([Fits, expected]);
  });

  test("does not count canaries as slots", async () => {
    const swarm = new StackFixture();
    const file = (user: string) =>
      web(`user: ${user}, deploy: {replicas: 2, labels: [shoal.canary=1]}`);
    await swarm.deploy(file("a"));
    await swarm.deploy(file("b"));
    expect(await swarm.plan(file("b"))).toMatchObject({ HasChanges: false });
    const plan = await swarm.plan(file("c"));
    expect(plan.Services[0]?.Tasks.map(({ Action }) => Action)).toEqual([
      "replace",
      "replace",
      "remove",
    ]);
    expect(warnings(plan)).toEqual([expect.stringContaining("canary tasks first")]);
  });

  test("treats an unchanged job as no change, and says that it runs again", async () => {
    const swarm = new StackFixture();
    const file = web("deploy: {mode: replicated-job}");
    await swarm.deploy(file);
    const plan = await swarm.plan(file);
    expect([plan.HasChanges, warnings(plan)]).toEqual([
      false,
      [expect.stringContaining("runs again")],
    ]);
    await swarm.deploy(file);
    expect(swarm.service("st_web").job?.iteration).toBe(1);
  });
});

describe("a deployment", () => {
  test.each([
    [
      "  db: {image: a, ports: ['80:80']}\n  x: {image: a, ports: ['80:81']}",
      "failed to create service st_x: rpc error",
    ],
    ["  db: {image: a, secrets: [s]}\nsecrets: {s: {external: true}}", "secret not found: s"],
    ["  old: {image: a, deploy: {mode: global}}", "service mode change is not allowed"],
    ["secrets: {key: {file: two}}", "only updates to Labels are allowed"],
  ])("writes nothing if one object is invalid: %j", async (rest, message) => {
    const swarm = new StackFixture();
    await swarm.deploy(web("", "  old: {image: a}\nsecrets: {key: {file: one}}"));
    const digest = swarm.cluster.store.digest();
    await expect(swarm.deploy(web("user: b", rest), true)).rejects.toThrow(message);
    expect(swarm.cluster.store.digest()).toBe(digest);
  });

  test("replaces each task once when it renews a secret and changes the service", async () => {
    const swarm = new StackFixture();
    const file = (text: string) =>
      web(
        `user: ${text}, secrets: [key]`,
        `secrets: {key: {file: ${text}, labels: [shoal.renew=auto]}}`,
      );
    await swarm.deploy(file("one"));
    await swarm.deploy(file("two"));
    const { id, meta } = swarm.service("st_web");
    expect(swarm.cluster.tasks(id)).toHaveLength(2);
    expect(await swarm.backend.stacks.serviceHistory(id)).toMatchObject([
      { Outcome: "deployed" },
      { Outcome: "deployed" },
    ]);
    await swarm.backend.services.update(id, meta.version, null, {
      rollback: true,
      registryAuthFrom: "spec",
    });
    const { user, secrets } = swarm.service("st_web").spec.task.container;
    expect([user, (await swarm.backend.secrets.get(secrets[0]?.id ?? "")).spec.data]).toEqual([
      "one",
      btoa("one"),
    ]);
  });

  test("moves a port to a service that comes earlier in the file", async () => {
    const swarm = new StackFixture();
    await swarm.deploy(web("", "  old: {image: a, ports: ['80:80']}"));
    await swarm.deploy(web("ports: ['80:80']", "  old: {image: a}"));
    expect(swarm.service("st_web").endpoint?.ports).toMatchObject([{ published: 80 }]);
  });

  test("accepts a token once, and only while the stack and the file are unchanged", async () => {
    const swarm = new StackFixture();
    await swarm.deploy(web());
    const deploy = (file: string, ifUnchanged: string) =>
      swarm.backend.stacks.deploy(defineStack(file), { ...noOptions, ifUnchanged });
    const stale = await swarm.plan(web("user: b"));
    await swarm.update("st_web", scale(2));
    await expect(deploy(web("user: b"), stale.Token)).rejects.toThrow("has changed since the plan");
    const { Token } = await swarm.plan(web("user: b"));
    await expect(deploy(web("user: c"), Token)).rejects.toThrow("has changed since the plan");
    const results = await Promise.allSettled([
      deploy(web("user: b"), Token),
      deploy(web("user: b"), Token),
    ]);
    expect(results.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
  });

  test("records no revision while a manager runs an earlier release", async () => {
    const swarm = new StackFixture();
    const description = testDescription({ featureLevel: featureLevels.accessControl });
    swarm.cluster.setNode("n1", {
      description,
      manager: { raftId: "1", address: "192.0.2.1:2377" },
    });
    expect(await swarm.deploy(web())).toMatchObject({ Revision: null });
    expect(await swarm.backend.stacks.serviceHistory("st_web")).toEqual([]);
    const deployment = swarm.backend.stacks.deploy(defineStack(web()), {
      ...noOptions,
      message: "m",
    });
    await expect(deployment).rejects.toThrow("does not support revisions");
  });
});

describe("revisions", () => {
  test("a rollback is a new revision, and removes only the services that a deployment added", async () => {
    const swarm = new StackFixture();
    const { stacks, services } = swarm.backend;
    await swarm.deploy(web("", "  old: {image: a}"));
    await swarm.deploy(web("user: b", "  new: {image: a}"), true);
    expect(await swarm.deploy(web("user: b", "  new: {image: a}"))).toMatchObject({ Revision: 2 });
    await services.create({ ...swarm.service("st_web").spec, name: "st_manual" });
    expect(await stacks.rollBack("st", null, noOptions)).toMatchObject({
      Revision: 3,
      RollbackTo: 1,
    });
    expect((await services.list()).map(({ spec }) => spec.name).sort()).toEqual([
      "st_manual",
      "st_old",
      "st_web",
    ]);
    expect(await swarm.plan(web("", "  old: {image: a}"))).toMatchObject({ HasChanges: false });
    for (const { id } of await services.list()) await services.remove(id);
    const view = swarm.cluster.store.view();
    expect([view.table("stackRevisions").size, view.table("serviceRevisions").size]).toEqual([
      0, 0,
    ]);
  });

  test("ten are kept, scaling adds none, and none contains credentials", async () => {
    const swarm = new StackFixture();
    const { stacks } = swarm.backend;
    for (let index = 1; index <= 11; index += 1) await swarm.deploy(web(`user: u${index}`));
    await swarm.update("st_web", withContainer({ user: "u12", registryAuth: "e30K" }));
    await swarm.update("st_web", scale(2));
    const restorable = (await stacks.history("st")).filter(({ IsSummary }) => !IsSummary);
    expect(restorable.map(({ Revision }) => Revision)).toEqual([2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
    expect((await stacks.serviceHistory("st_web")).map(({ Revision }) => Revision)).toEqual([
      3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
    ]);
    await expect(stacks.rollBackService("st_web", 2)).rejects.toThrow("has no revision 2");
    await stacks.rollBackService("st_web", 3);
    const container = { user: "u3", registryAuth: "e30K" };
    expect(swarm.service("st_web").spec).toMatchObject({
      mode: { replicas: 2 },
      task: { container },
    });
    await swarm.deploy(web("user: last"));
    const { serviceRevisions, stackRevisions } = swarm.cluster.store.save().tables;
    expect(JSON.stringify([serviceRevisions, stackRevisions])).not.toContain("e30K");
  });

  test("the outcome shows an automatic rollback", async () => {
    const swarm = new StackFixture();
    const end = (task: Task) =>
      task.spec.container.user === "bad" ? ({ afterMs: 0, state: "failed" } as const) : null;
    swarm.cluster.plan = { ...swarm.cluster.plan, end };
    for (const user of ["a", "bad", "c"])
      await swarm.deploy(web(`user: ${user}, deploy: {update_config: {failure_action: rollback}}`));
    for (const history of [
      await swarm.backend.stacks.history("st"),
      await swarm.backend.stacks.serviceHistory("st_web"),
    ]) {
      expect(history.map(({ Outcome }) => Outcome)).toEqual([
        "deployed",
        "rolled back",
        "deployed",
      ]);
    }
  });

  test("a rollback restores renewed content, and names a secret that was removed", async () => {
    const swarm = new StackFixture();
    const { stacks, secrets } = swarm.backend;
    const file = (content: string) =>
      web("secrets: [key]", `secrets: {key: {file: ${content}, labels: [shoal.renew=auto]}}`);
    await swarm.deploy(file("one"));
    await swarm.deploy(file("two"));
    await stacks.rollBack("st", null, noOptions);
    const [reference] = swarm.service("st_web").spec.task.container.secrets;
    expect((await secrets.get(reference?.id ?? "")).spec.data).toBe(btoa("one"));
    expect(reference?.name).toBe("st_key");
    const [rejected] = (await secrets.list()).filter(({ id }) => id !== reference?.id);
    await secrets.remove(rejected?.id ?? "");
    await expect(stacks.rollBack("st", 2, noOptions)).rejects.toThrow(
      "used secret st_key, which was removed",
    );
  });
});

test("an export names the settings that a stack file cannot express", async () => {
  const swarm = new StackFixture();
  await swarm.deploy(web());
  await swarm.update(
    "st_web",
    withContainer({
      groups: ["audio"],
      dns: { nameservers: [], search: [], options: ["ndots:1"] },
      env: ["B=1", "A=1"],
    }),
  );
  expect((await swarm.backend.stacks.file("st", true)).Warnings).toEqual([
    "service st_web: a stack file cannot express TaskTemplate.ContainerSpec.DNSConfig.Options, TaskTemplate.ContainerSpec.Groups",
  ]);
  await swarm.update("st_web", withContainer({ groups: [] }));
  expect(await swarm.plan(web("environment: [A=1, B=1]"))).toMatchObject({ HasChanges: true });
});

test("an export does not warn about the label that restricts a deployer's mount", async () => {
  const swarm = new StackFixture();
  await swarm.deploy(web("volumes: [data:/data]", "volumes: {data: {}}"));
  const { mounts } = swarm.service("st_web").spec.task.container;
  const restricted = mounts.map((mount) => withAllowedStacks(mount, ["st"]));
  await swarm.update("st_web", withContainer({ mounts: restricted }));
  expect((await swarm.backend.stacks.file("st", true)).Warnings).toEqual([]);
});

test.for(["docker.io/library/busybox", "library/busybox", "busybox", "docker.io/shop/web:1"])(
  "an export spells the image %s as the file did, until it is changed",
  async (image) => {
    const swarm = new StackFixture();
    const exportWith = async (change: (stored: string) => string) => {
      await swarm.update("st_web", (spec) => {
        const { container } = spec.task;
        return {
          ...spec,
          task: { ...spec.task, container: { ...container, image: change(container.image) } },
        };
      });
      const { File } = await swarm.backend.stacks.file("st", true);
      expect(await swarm.plan(File)).toMatchObject({ HasChanges: false });
      return /image: "?([^"\n]+)/.exec(File)?.[1];
    };
    await swarm.deploy(`services: {web: {image: ${image}}}`);
    expect(await exportWith((stored) => stored)).toBe(image);
    // The Docker CLI stores the shortest name.
    expect(await exportWith((stored) => stored.replace("library/", ""))).toBe(image);
    const digest = `@sha256:${"1".repeat(64)}`;
    expect(await exportWith((stored) => stored + digest)).toMatch(
      new RegExp(`^${image}(:latest)?${digest}$`),
    );
    expect(await exportWith(() => "other:2")).toBe("other:2");
  },
);
