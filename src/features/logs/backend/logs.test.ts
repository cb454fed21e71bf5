import { appendFile, readdir, rename, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { featureLevels } from "../../../model/feature-level.ts";
import { interleave } from "./service-logs.ts";
import { startMs, type TestNode, TestSwarm, toTexts } from "./testing/log-fixture.ts";

const atSecond = (second: number) => BigInt(startMs + second * 1000) * 1_000_000n;
const numbers = (from: number, count: number) =>
  Array.from({ length: count }, (_, index) => `line ${from + index}`);
const pathOf = (node: TestNode, name: string) => join(node.root, "logs/tasks/t1", name);

/** The task t1 on the node `a` has two archived files, and a third that it still writes. */
async function createSwarm(linesPerFile = 100) {
  const swarm = new TestSwarm();
  const [a, b] = [await swarm.addNode("a"), await swarm.addNode("b")];
  const task = await a.startTask("t1");
  for (const file of [0, 1, 2]) {
    if (file > 0) await task.rotate();
    await task.write(10 * (file + 1), ...numbers(file * linesPerFile, linesPerFile));
  }
  return { swarm, a, b, task, all: numbers(0, 3 * linesPerFile) };
}

test("lines of several tasks and nodes are merged by time, and can be selected", async () => {
  const swarm = new TestSwarm();
  const [a, b] = [await swarm.addNode("a"), await swarm.addNode("b")];
  const tasks = [await a.startTask("t1"), await b.startTask("t2"), await a.startTask("t3")];
  const texts = ["GET /", 'a "Timeout"', "refused <é>", "GET /a", "timeout", "GET /b"];
  for (const [second, text] of texts.entries()) await tasks[second % 3]?.write(second, text);
  expect(await swarm.search()).toEqual(texts);
  expect(await swarm.search({ grep: "timeout|<é>$" })).toEqual(["refused <é>", "timeout"]);
  expect(await swarm.search({ grep: '"timeout"', ignoresCase: true })).toEqual(['a "Timeout"']);
  expect(await swarm.search({ grep: "stdout" })).toEqual([]);
  expect(await swarm.search({ grep: "GET", tail: 2 })).toEqual(["GET /a", "GET /b"]);
  expect(await swarm.search({ sinceNs: atSecond(2), untilNs: atSecond(3) })).toEqual(
    texts.slice(2, 4),
  );
  expect(await swarm.search({ untilNs: atSecond(3), tail: 1 })).toEqual(["GET /a"]);
  expect(await swarm.search({ task: "t3", services: ["WEB"] })).toEqual(["refused <é>", "GET /b"]);
  expect(await swarm.search({ node: "b" })).toEqual(['a "Timeout"', "timeout"]);
  await expect(swarm.search({ services: ["db"] })).rejects.toThrow("service db not found");
  await expect(swarm.search({ grep: "(?=a)" })).rejects.toThrow("RE2 syntax");
});

test.for([
  [{ stack: "shpo" }, "stack shpo not found"],
  [{ node: "c" }, "node c not found"],
  [{ task: "t2" }, "task t2 not found"],
  [
    { services: ["web", "web.1"] },
    "service web.1 not found, and no node has its logs; select a task",
  ],
] as const)("the unknown name in %j is reported", async ([selection, message]) => {
  const { swarm } = await createSwarm(1);
  await expect(swarm.search(selection)).rejects.toThrow(message);
  const scope = { stack: null, services: [], task: null, node: null, ...selection };
  expect((await swarm.backend.remove(scope)).Unknown).toContain(message);
});

test("the audit log gets the stacks of the logs that the nodes have selected", async () => {
  const swarm = new TestSwarm();
  const serviceLabels = { "com.docker.stack.namespace": "shop" };
  await (await swarm.addNode("a")).startTask("t1", { serviceLabels });
  const stacks: string[] = [];
  const noteStacks = (names: Iterable<string>) => void stacks.push(...names);
  const audit = { noteStacks, noteError: expect.unreachable, noteFailure: expect.unreachable };
  await swarm.backend.remove({ stack: null, services: [], task: null, node: null }, audit);
  expect(stacks).toEqual(["shop"]);
});

test("a removal counts the containers that keep their logs, until they are gone", async () => {
  const { swarm, a } = await createSwarm(1);
  const remove = () =>
    swarm.backend.remove({ stack: null, services: ["web"], task: null, node: null });
  expect(await remove()).toMatchObject({ Files: 2, Containers: 1, Unknown: "" });
  await a.removeTask("t1");
  expect(await remove()).toMatchObject({ Files: 1, Containers: 0, Unknown: "" });
  await expect(swarm.search({ services: ["web"] })).rejects.toThrow("not found");
});

test("files of several chunks have the same lines before and after their compression", async () => {
  const { swarm, a, all } = await createSwarm(5_000);
  for (const names of [
    ["1.log", "2.log"],
    ["1.log.gz", "2.log.gz"],
  ]) {
    expect(await readdir(pathOf(a, ""))).toEqual([...names, "3.log", "task.json"]);
    expect(await swarm.search()).toEqual(all);
    expect(await swarm.search({ tail: 9_000 })).toEqual(all.slice(-9_000));
    await a.logs.sweeper.sweep();
  }
});

test("a crash during compression, a damaged line and a clock that is set back lose nothing else", async () => {
  const { swarm, a, task, all } = await createSwarm();
  await a.logs.sweeper.sweep();
  await writeFile(pathOf(a, "1.log"), '{"log":"again\\n","time":"2020-01-01T00:00:00Z"}\n');
  await writeFile(pathOf(a, "3.log.gz.part"), "half");
  await appendFile(pathOf(a, "3.log"), '\0\0\0{"log":"cut\n');
  await task.write(5, "earlier");
  expect(await swarm.search()).toEqual([...all, "earlier"]);
});

test("a missing file, a node that is down and an earlier release are reported", async () => {
  const { swarm, a, b } = await createSwarm(1);
  await rm(pathOf(a, "2.log"));
  b.state = "down";
  (await swarm.addNode("c")).level = featureLevels.http;
  expect(await swarm.search()).toEqual([
    expect.stringContaining("! the log of task t1 of web lacks lines after"),
    "! node b is down; its lines may be missing",
    "! node c runs an earlier release; its lines may be missing",
    "line 0",
    "line 2",
  ]);
  const scope = { stack: null, services: ["web"], task: null, node: null };
  expect(await swarm.backend.remove(scope)).toMatchObject({ Files: 1, Errors: ["node b is down"] });
  expect(await swarm.search({ node: "a" })).toEqual(["line 2"]);
});

test("a search that runs out of time says so", async () => {
  const swarm = new TestSwarm();
  await (await (await swarm.addNode("a", 0)).startTask("t1")).write(1, "line");
  expect(await swarm.search()).toEqual([expect.stringContaining("has reached its limit of 0 s")]);
});

test("a task of an earlier release is archived when it is removed, unless it has shoal.logs=off", async () => {
  const swarm = new TestSwarm();
  const a = await swarm.addNode("a");
  const old = await a.startTask("t1", { isLinked: false });
  await old.write(1, "rotated");
  await rename(join(a.root, "t1-json.log"), join(a.root, "t1-json.log.1"));
  await old.write(2, "current");
  await (await a.startTask("t2", { serviceLabels: { "shoal.logs": "off" } })).write(3, "private");
  expect(await swarm.search()).toEqual(["rotated", "current", "private"]);
  for (const id of ["t1", "t2"]) await a.removeTask(id);
  expect(await swarm.search()).toEqual(["rotated", "current"]);
});

test("no file expires while the clock is doubted, unless nothing is to be archived", async () => {
  const { swarm, a, all } = await createSwarm();
  a.clockDoubt = { kind: "jump", offsetMs: 720 * 3_600_000 };
  a.assign({ retentionMs: 1_000 });
  await a.logs.sweeper.sweep();
  expect(await swarm.search()).toEqual(all);
  a.assign({ retentionMs: 0 });
  await a.logs.sweeper.sweep();
  expect(await swarm.search()).toEqual(all.slice(200));
});

test("expiry and a full disk remove archived files, but not the log of a container", async () => {
  const { swarm, a, all } = await createSwarm();
  a.assign({ retentionMs: Date.now() - startMs - 15_000 });
  await a.logs.sweeper.sweep();
  for await (const { remove } of a.logs.sweeper.listGarbage()) await remove();
  expect(await swarm.search()).toEqual(all.slice(100));
  a.availableBytes = 0;
  for await (const { remove } of a.logs.sweeper.listGarbage()) await remove();
  a.assign({ retentionMs: 0 });
  await a.logs.sweeper.sweep();
  expect(await swarm.search()).toEqual(all.slice(200));
  await a.removeTask("t1");
  await a.logs.sweeper.sweep();
  expect(await readdir(join(a.root, "logs/tasks"))).toEqual([]);
});

test("copies on two partners show each line once, and say where they end", async () => {
  const { swarm, a, b, task, all } = await createSwarm();
  await task.write(40, "same", "same");
  swarm.pair(a, b);
  await a.copy();
  await a.logs.sweeper.sweep();
  await task.write(40, "same");
  swarm.pair(a, await swarm.addNode("c"));
  await a.copy();
  await task.write(50, "not copied");
  const copied = [...all, "same", "same", "same"];
  expect(await swarm.search()).toEqual([...copied, "not copied"]);
  a.state = "down";
  const [warning, ...lines] = await swarm.search();
  const end = new Date(startMs + 40_000).toISOString();
  expect(warning).toBe(
    `! node a is down; the copy of its logs on c ends at ${end} for the selected tasks`,
  );
  expect(lines).toEqual(copied);
  expect((await swarm.search({ tail: 4 })).slice(1)).toEqual(copied.slice(-4));
});

test("the copy keeps what a node has lost in a power cut, also after the node compresses the rest", async () => {
  const { swarm, a, b, all } = await createSwarm();
  swarm.pair(a, b);
  await a.copy();
  await truncate(pathOf(a, "3.log"), 5_000);
  a.logs.sender.close();
  await a.copy();
  expect(await swarm.search()).toEqual(all);
  await a.removeTask("t1");
  await a.logs.sweeper.sweep();
  await a.copy();
  expect(await swarm.search()).toEqual(all);
  const copy = await readdir(join(b.root, "logs/copies/a.t1"));
  expect(copy).toEqual(["1.log.gz", "2.log.gz", "3.log", "task.json"]);
});

test("a node stores no logs for a node that it is not the partner of, or on a low disk", async () => {
  const { swarm, a, b } = await createSwarm();
  swarm.pair(a, b);
  b.assign({ origins: [] });
  await a.copy();
  swarm.pair(a, b);
  b.availableBytes = 0;
  await a.copy();
  expect(await readdir(join(b.root, "logs"))).not.toContain("copies");
});

test("a followed log continues through rotation, new tasks and a lost connection", async () => {
  const { swarm, a, b, task } = await createSwarm();
  const records = (await swarm.open({ follow: true, tail: 1 }))[Symbol.asyncIterator]();
  const next = async () => toTexts((await records.next()).value)[0];
  expect(await next()).toBe("line 299");
  await task.write(4_000, "before");
  await task.rotate();
  await task.write(4_001, "same");
  await a.logs.sweeper.sweep();
  expect([await next(), await next()]).toEqual(["before", "same"]);
  await (await b.startTask("t2")).write(4_002, "new task");
  expect(await next()).toBe("new task");
  a.disconnect();
  expect(await next()).toContain("! node a did not finish");
  await task.write(4_001, "same", "last");
  expect([await next(), await next()]).toEqual(["same", "last"]);
});

test("interleave yields all items before it throws the failure of one stream", async () => {
  async function* count(end: number, fails: boolean) {
    for (let number = 0; number < end; number++) yield number;
    if (fails) throw new Error("incomplete");
  }
  const items: number[] = [];
  const read = async () => {
    for await (const item of interleave([count(1, true), count(3, false)])) items.push(item);
  };
  await expect(read()).rejects.toThrow("incomplete");
  expect(items.sort()).toEqual([0, 0, 1, 2]);
});
