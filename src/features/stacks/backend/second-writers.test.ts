/** What the managers do about a database that a node has reported, with the real controllers. */

import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import type { Task } from "../../../model/task.ts";
import { type TaskReason, taskError } from "../../../model/task-reason.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { storeVolumeList } from "../../volumes/control/node-lists.ts";
import { newManagedVolume } from "../../volumes/model/managed-volume.ts";
import type { VolumeUse } from "../../volumes/model/node-volumes.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";

const file = (deploy = "", image = "db:1", labels = "", more = "") => `
services:
  db: {image: '${image}', volumes: ['data:/data'], deploy: {${deploy}}}
  ${more}
volumes: {data: {name: data, labels: {shoal.volume: follow, ${labels}}}}`;
const many = "shoal.volume.writers: many";
const startFirst = "update_config: {order: start-first}";

class Stack extends ReleaseFixture {
  constructor() {
    super();
    const row = {
      id: "v",
      name: "data",
      labels: {},
      copyId: "c",
      state: "ready",
      nodeId: "n2",
    } as const;
    this.cluster.proposer.commit([insertRow("volumes", newManagedVolume(row))]);
  }

  report(use: VolumeUse): void {
    const list = { volumes: [{ name: "data", stack: "st", ...use }], isTruncated: false };
    this.cluster.proposer.commit([
      present(storeVolumeList(list, "n2", this.cluster.store.view()), "list"),
    ]);
  }

  /** Lets the next task stay in `starting` with a reason, as its node would. */
  async holdNextTask(deploy: () => Promise<unknown>, kind: TaskReason["kind"]): Promise<void> {
    const known = new Set(this.liveTasks().map(({ id }) => id));
    const isNew = (task: Task) => !known.has(task.id) && task.oneOff === undefined;
    const { plan } = this.cluster;
    this.cluster.plan = { ...plan, startMs: (task) => (isNew(task) ? 3_600_000 : 50) };
    await deploy();
    await this.cluster.clock.advance(5_000);
    const task = present(this.liveTasks().find(isNew), "the new task");
    const cause = taskError("the other writer has it", { kind } as TaskReason);
    const status = {
      ...task.status,
      state: "starting",
      ...cause,
      appliedAt: this.cluster.clock.now(),
    } as const;
    this.cluster.proposer.commit([updateRow("tasks", task, { status })]);
    await this.cluster.clock.advance(1_000);
  }
}

async function deployed(
  deploy = "",
  use: VolumeUse | null = { database: "PostgreSQL" },
): Promise<Stack> {
  const stack = new Stack();
  await stack.deployAtomically(file(deploy));
  if (use !== null) stack.report(use);
  stack.events.length = 0;
  return stack;
}

const rule = "volume data holds a database (PostgreSQL), which allows one writer";

test.each([
  ["a second replica", "st", "replicas: 2", "but 2 tasks would write to it"],
  ["another stack", "stage", "", "and the task of service st_db has it"],
])("%s is refused, unless the volume allows many writers", async (_, name, deploy, text) => {
  const stack = await deployed();
  const { index } = stack.cluster.store.view();
  const run = (labels: string) =>
    stack.backend.stacks.deploy(defineStack(file(deploy, "db:1", labels), false, name), noOptions);
  await expect(run("")).rejects.toThrow(`${rule}, ${text}; nothing was deployed`);
  expect(stack.cluster.store.view().index).toBe(index);
  await run(many);
});

const tool = "backup: {image: 'tool:1', volumes: ['data:/source']}";

test("a tool beside a database gets no warning, and other shared data gets one", async () => {
  const warnings = async (use: VolumeUse, text: string) =>
    (await (await deployed("", use)).deploy(text)).Warnings;
  const withTool = file("", "db:1", "", tool);
  expect(await warnings({ database: "PostgreSQL" }, withTool)).toEqual([]);
  expect(await warnings({}, withTool)).toEqual([
    expect.stringContaining("read-only in all services but one"),
  ]);
  expect(await warnings({}, file("replicas: 2"))).toEqual([expect.stringContaining("writers=one")]);
});

test("another stack on other data is told that the volume is in use", async () => {
  const stack = await deployed("", {});
  const { Warnings } = await stack.backend.stacks.deploy(
    defineStack(file(), false, "stage"),
    noOptions,
  );
  expect(Warnings).toEqual([expect.stringContaining("beside a service outside stack stage")]);
});

test("the label for one writer is refused while two services write, and its advice helps", async () => {
  const stack = await deployed();
  await stack.deploy(file("", "db:1", "", tool));
  const limited = file("", "db:1", "shoal.volume.writers: one", tool);
  await expect(stack.deploy(limited)).rejects.toThrow("by service st_backup and by service st_db");
  await stack.deploy(limited.replace("/source", "/source:ro"));
  await stack.kill("st_db");
  expect(stack.images("st_db")).toEqual(["db:1"]);
});

test.each([
  ["PostgreSQL", "", "environment: {PGDATA: /data/pgdata}", "PGDATA"],
  ["PostgreSQL", "environment: {PGDATA: /data/a}", "environment: {PGDATA: /elsewhere}", "PGDATA"],
  ["MySQL", "command: [--datadir=/data/a]", "", "--datadir"],
  ["MongoDB", "", "command: [mongod, --dbpath, /data/a]", "--dbpath"],
  ["RabbitMQ", "hostname: mq", "hostname: rabbit", "hostname"],
  ["RabbitMQ", "", "environment: {RABBITMQ_NODENAME: a@b}", "RABBITMQ_NODENAME"],
  ["PostgreSQL", "", "environment: {PGDATA: /data/, HOME: /data/home}", null],
  ["PostgreSQL", "hostname: a", "hostname: b", null],
])("for %s, a change from %j to %j is the loss %s", async (database, before, after, setting) => {
  const withKeys = (keys: string) => file().replace("image:", `${keys}${keys && ", "}image:`);
  const stack = new Stack();
  await stack.deploy(withKeys(before));
  stack.report({ database });
  const change = { kind: "deploy", stack: defineStack(withKeys(after)), isDraft: false } as const;
  const { Losses } = await stack.backend.stacks.review(change, noOptions);
  expect(Losses.map(({ Message }) => Message.split(" ")[0])).toEqual(
    setting === null ? [] : [setting],
  );
});

test.each([
  [{ database: "PostgreSQL" }, "", `${rule}, and container old on node n2 writes to it`],
  [{}, "st", "container old on node n2 still writes to volume data"],
])("a standalone container on %j is named, until it has stopped", async (use, project, text) => {
  const stack = new Stack();
  stack.report({ ...use, containers: [{ name: "old", project }] });
  await expect(stack.begin(file())).rejects.toThrow(
    `${text}; nothing was deployed; run "docker stop old"`,
  );
  stack.report(use);
  await stack.deployAtomically(file());
  expect(stack.images("st_db")).toEqual(["db:1"]);
});

test("a start-first update stops a reported database first", async () => {
  const stack = await deployed(startFirst);
  await stack.deploy(file(startFirst, "db:2"));
  expect(stack.events).toEqual(["stop st_db db:1", "start st_db db:2"]);
});

test.each([
  ["replaces-writer", true],
  ["second-writer", false],
] as const)("a new task with the reason %s stops the old one: %s", async (kind, isStopped) => {
  const stack = await deployed(startFirst, null);
  await stack.holdNextTask(() => stack.begin(file(startFirst, "db:2")), kind);
  expect(stack.events.includes("stop st_db db:1")).toBe(isStopped);
});

test("an atomic deployment fails soon if a task waits for a writer that stays", async () => {
  const stack = await deployed("", null);
  await stack.holdNextTask(() => stack.begin(file("replicas: 2")), "second-writer");
  await stack.cluster.clock.advance(22_000);
  const [, failed] = await stack.backend.stacks.history("st");
  expect(failed?.Rollout?.Message).toContain("a task cannot start: the other writer has it");
  expect(stack.events).not.toContain("stop st_db db:1");
});

test("a service of another stack does not get the database while that one restarts", async () => {
  const stack = await deployed();
  const { networks, services } = defineStack(file(), false, "stage");
  for (const spec of networks) await stack.backend.networks.create(spec);
  for (const spec of services) await stack.backend.services.create(spec);
  await stack.kill("st_db");
  const waiting = stack.liveTasks().find(({ serviceName }) => serviceName === "stage_db");
  expect(waiting?.status.error).toContain(`${rule}; the task of service st_db has it`);
  expect(stack.images("st_db")).toEqual(["db:1"]);
  await stack.backend.services.remove("st_db");
  await stack.settle();
  expect(stack.images("stage_db")).toEqual(["db:1"]);
});
