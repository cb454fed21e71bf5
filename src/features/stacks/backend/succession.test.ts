/** A service that takes over the data of another one, with the real controllers. */

import { describe, expect, test } from "vitest";
import type { Task } from "../../../model/task.ts";
import { isBefore, isTerminal } from "../../../model/task-state.ts";
import { listWrittenData } from "../../../model/written-data.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";

/** Records each moment at which two services could write to the same data. */
class Stack extends ReleaseFixture {
  readonly overlaps = new Set<string>();

  constructor() {
    super();
    this.cluster.plan = { ...this.cluster.plan, stopMs: () => 3_000 };
    const mayWrite = ({ status: { state }, oneOff }: Task) =>
      !isBefore(state, "assigned") && !isTerminal(state) && oneOff === undefined;
    this.cluster.store.watch(() => {
      const writers = new Map<string, string>();
      for (const task of [...this.cluster.store.view().table("tasks").all()].filter(mayWrite)) {
        for (const data of listWrittenData(task.spec.container, task)) {
          if ((writers.get(data) ?? task.serviceName) !== task.serviceName) this.overlaps.add(data);
          writers.set(data, task.serviceName);
        }
      }
    });
  }

  /** Returns the running tasks, each with the data that it writes. */
  writers(): readonly string[] {
    return this.liveTasks()
      .filter(({ status, oneOff }) => status.state === "running" && oneOff === undefined)
      .map((task) => [task.serviceName, ...listWrittenData(task.spec.container, task)].join(" "))
      .sort();
  }
}

const volumes = "volumes: {data: {}, other: {}}";
const file = (...services: string[]) => `services:\n  ${services.join("\n  ")}\n${volumes}`;
const db = (name: string, more = "", image = "db:1", source = "data") =>
  `${name}: {image: '${image}', volumes: ['${source}:/data'], ${more}}`;
const web = (more = "") => `web: {image: 'app:1', ${more}}`;
const startFirst = "deploy: {update_config: {order: start-first}}";

async function deployed(text: string): Promise<Stack> {
  const stack = new Stack();
  await stack.deployAtomically(text);
  expect(await stack.outcomes()).toEqual(["deployed"]);
  return stack;
}

const edits: readonly [string, string, string, readonly string[]][] = [
  ["a rename", file(db("db")), file(db("pg")), ["st_pg st_data"]],
  [
    "a rename with a host path",
    file(db("db", "", "db:1", "/srv/pg")),
    file(db("pg", "", "db:1", "/srv/pg/")),
    ["st_pg /srv/pg"],
  ],
  [
    "a rename of what a release step needs",
    file(db("db"), web("depends_on: [db], pre_start: [{command: [migrate]}]")),
    file(db("pg"), web("depends_on: [pg], pre_start: [{command: [migrate, again]}]")),
    ["st_pg st_data", "st_web"],
  ],
  [
    "a volume that moves to a new service",
    file(db("web")),
    file(db("pg"), web()),
    ["st_pg st_data", "st_web"],
  ],
  [
    "a volume that moves to what a release step needs",
    file(db("old"), web()),
    file("old: {image: 'db:1'}", db("pg"), web("depends_on: [pg], pre_start: [{command: [go]}]")),
    ["st_old", "st_pg st_data", "st_web"],
  ],
  [
    "two services that swap their volumes and start first",
    file(db("a", startFirst), db("b", startFirst, "db:1", "other")),
    file(db("a", startFirst, "db:1", "other"), db("b", startFirst)),
    ["st_a st_other", "st_b st_data"],
  ],
];

describe.each([true, false])("with atomic=%s", (isAtomic) => {
  test.each(edits)("%s and its rollback never have two writers", async (_, before, after, end) => {
    const stack = await deployed(before);
    const start = stack.writers();
    // The controllers run between any two writes of the deployment.
    stack.linearize = () => stack.cluster.clock.advance(500);
    await (isAtomic ? stack.deployAtomically(after, true) : stack.deploy(after, true));
    expect(stack.writers()).toEqual(end);
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
    await stack.backend.stacks.rollBack("st", null, noOptions);
    await stack.settle();
    expect(stack.writers()).toEqual(start);
    expect([...stack.overlaps]).toEqual([]);
  });
});

describe("a failed atomic deployment", () => {
  test("brings the predecessor back", async () => {
    const stack = await deployed(file(db("db"), web()));
    await stack.deployAtomically(file(db("pg", "", "db:crash"), web()), true);
    expect(await stack.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
    expect(stack.writers()).toEqual(["st_db st_data", "st_web"]);
    expect([...stack.overlaps]).toEqual([]);
  });

  test("brings back a predecessor that no revision has", async () => {
    const stack = new Stack();
    const { networks, services } = defineStack(file(db("db")));
    for (const spec of networks) await stack.backend.networks.create(spec);
    for (const spec of services) await stack.backend.services.create(spec);
    await stack.settle();
    await stack.deployAtomically(file(db("pg", "", "db:crash")), true);
    expect(stack.writers()).toEqual(["st_db st_data"]);
    expect([...stack.overlaps]).toEqual([]);
  });

  test("brings back the predecessor of the deployment that it has replaced", async () => {
    const stack = await deployed(file(db("db"), web()));
    await stack.begin(file(db("pg"), web()), true);
    await stack.cluster.clock.advance(4_000);
    expect(() => stack.service("st_db")).toThrow("not found");
    await stack.deployAtomically(file(db("pg", "", "db:crash"), web()), true);
    expect(stack.writers()).toEqual(["st_db st_data", "st_web"]);
    expect([...stack.overlaps]).toEqual([]);
  });

  test("does not stop the predecessor if an image is missing or a step fails", async () => {
    const stack = await deployed(file(db("db"), web()));
    stack.events.length = 0;
    await stack.deployAtomically(file(db("pg"), "web: {image: 'app:missing'}"), true);
    await stack.deployAtomically(file(db("pg"), web("pre_start: [{command: [broken]}]")), true);
    expect(stack.writers()).toEqual(["st_db st_data", "st_web"]);
    expect(stack.events).not.toContain("stop st_db db:1");
  });
});

describe("a refusal", () => {
  test.each([
    ["volume st_data", "data"],
    ["host path /srv/pg", "/srv/pg"],
  ])("names the orphan that has %s, and --prune helps", async (data, source) => {
    const stack = await deployed(file(db("db", "", "db:1", source)));
    const renamed = file(db("pg", "", "db:2", source));
    const { index } = stack.cluster.store.view();
    const message = `service st_pg would write to ${data} beside service st_db, which the file no longer defines`;
    await expect(stack.plan(renamed)).rejects.toThrow(message);
    await expect(stack.deploy(renamed)).rejects.toThrow(message);
    await expect(stack.begin(renamed)).rejects.toThrow("deploy with --prune");
    expect(stack.cluster.store.view().index).toBe(index);
    await stack.deployAtomically(renamed, true);
    expect(stack.images("st_pg")).toEqual(["db:2"]);
  });

  test("names a predecessor that depends on its successor, and its advice helps", async () => {
    const stack = await deployed(file(db("web")));
    const split = file(db("pg"), web("depends_on: [pg]"));
    await expect(stack.begin(split)).rejects.toThrow('run "shoal service rm st_web"');
    await stack.backend.services.remove("st_web");
    await stack.deployAtomically(split);
    expect(stack.writers()).toEqual(["st_pg st_data", "st_web"]);
    expect([...stack.overlaps]).toEqual([]);
  });

  test.each([
    ["a read-only mount", file("pg: {image: 'db:1', volumes: ['data:/data:ro']}")],
    ["a tool in a second file", file("pg: {image: 'tool:1', volumes: ['data:/source']}")],
    [
      "a volume for many writers",
      file(db("pg")).replace("data: {}", "data: {labels: {shoal.volume.writers: many}}"),
    ],
  ])("spares %s", async (_, text) => {
    const stack = await deployed(file(db("db")));
    await stack.deployAtomically(text);
    expect(stack.writers()).toHaveLength(2);
  });
});

test("a service that has shared a volume does not wait for one that gives it up", async () => {
  const stack = await deployed(file(db("a"), db("b")));
  // The release step keeps the old task of b for ten minutes.
  await stack.deploy(
    file(db("a", "", "db:2"), "b: {image: 'db:1', pre_start: [{command: [slow]}]}"),
  );
  expect(stack.writers()).toEqual(["st_a st_data", "st_b st_data"]);
  expect(stack.images("st_a")).toEqual(["db:2"]);
});
