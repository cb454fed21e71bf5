import { expect, test } from "vitest";
import { type Service, SwarmState, type Task } from "../state.ts";
import {
  checkContents,
  checkFailedBuild,
  checkFolder,
  checkLoopbackPort,
  checkNoTaskReplaced,
  type TaskContent,
} from "./projects.ts";
import { RowLedger } from "./rows.ts";

const TaskTemplate = { ContainerSpec: { Image: "one" } };
const aService = (ID: string, changes: Partial<Service["Spec"]> = {}): Service => ({
  ID,
  Spec: {
    Name: `wiki_${ID}`,
    Labels: { "com.docker.stack.namespace": "wiki" },
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate,
    ...changes,
  },
});
const aTask = (ID: string, ServiceID = "web", State = "running"): Task => ({
  ID,
  ServiceID,
  Spec: TaskTemplate,
  DesiredState: "running",
  Status: { State },
});
const job = aService("init", { Mode: { ReplicatedJob: {} } });
const aState = (tasks: readonly Task[], web = aService("web")) =>
  new SwarmState({ services: [web, job], tasks, nodes: [], volumes: [] });
const breaks = (promise: string) => expect.objectContaining({ promise });
const before = aState([aTask("a")]);

test("an unchanged project may run its job again", () => {
  const after = aState([aTask("a"), aTask("b", "init")]);
  expect(() => checkNoTaskReplaced("wiki", before, after)).not.toThrow();
});

test.for([[[aTask("b")]], [[aTask("a"), aTask("b", "web", "starting")]], [[]]])(
  "an unchanged project may neither start nor stop the task of a server (%#)",
  ([tasks = []]) => {
    const check = () => checkNoTaskReplaced("wiki", before, aState(tasks));
    expect(check).toThrow(breaks("unchanged-source"));
  },
);

test("a failed build may change no revision, no spec and no task", () => {
  const check = (state: SwarmState, revision: number) => () =>
    checkFailedBuild("wiki", { state: before, revision: 1 }, { state, revision });
  const changed = aService("web", { TaskTemplate: { ContainerSpec: { Image: "two" } } });
  expect(check(aState([aTask("a")]), 1)).not.toThrow();
  expect(check(before, 2)).toThrow(breaks("failed-builds"));
  expect(check(aState([aTask("a")], changed), 1)).toThrow("changed a service");
  expect(check(aState([aTask("a"), aTask("b", "init", "complete")]), 1)).toThrow("started a task");
});

const version = { source: "s2", files: "f2" };
const web: TaskContent = { service: "web", task: "a", text: "s2\nf2\nopen-sesame\n8192\n" };
const db: TaskContent = { service: "db", task: "b", text: "s2\nf2\ns2\n" };

test("tasks with the source and the files of the revision pass", () => {
  expect(() => checkContents(version, [web, web, db])).not.toThrow();
});

test.for<[string, TaskContent[]]>([
  ["old source in one task", [web, { ...web, text: web.text.replace("s2", "s1") }, db]],
  ["an old read-only file", [{ ...web, text: web.text.replace("f2", "f1") }, db]],
  ["an old file in the written folder", [web, { ...db, text: "s2\nf1\ns2\n" }]],
  ["a volume that the job has not written", [web, { ...db, text: "s2\nf2\n" }]],
  ["a service without tasks", [web]],
])("%s breaks the promise of revisions", ([, contents]) => {
  expect(() => checkContents(version, contents)).toThrow(breaks("revisions"));
});

test("a project's file may not replace the rows that the application has appended", async () => {
  const ledger = new RowLedger("wiki");
  ledger.acknowledge("wiki-1", 0);
  await checkFolder(ledger, async () => "f1\nwiki-1\n");
  await expect(checkFolder(ledger, async () => "f2\n")).rejects.toEqual(breaks("project-data"));
});

test("a port on the loopback address may neither answer nor be published under another number", () => {
  const publishing = (...ports: number[]) =>
    aService("db", { EndpointSpec: { Ports: ports.map((PublishedPort) => ({ PublishedPort })) } });
  expect(() => checkLoopbackPort(publishing(8060), [])).not.toThrow();
  expect(() => checkLoopbackPort(publishing(8060), ["w1"])).toThrow(breaks("loopback-ports"));
  expect(() => checkLoopbackPort(publishing(8060, 30000), [])).toThrow(breaks("loopback-ports"));
});
