import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { withTaskLogLimit } from "../../model/log-options.ts";
import { taskContainerId } from "../../model/task-container-id.ts";
import type { GarbageSource } from "./garbage-source.ts";
import { logGarbage, ownLogGarbage } from "./log-garbage.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "shoal-log-garbage-"));
});
afterEach(() => rm(directory, { recursive: true }));

const lines = (count: number) => `${"x".repeat(299)}\n`.repeat(count);
const read = (name: string) => readFile(join(directory, name), "utf8");

async function removeAll(source: GarbageSource): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { name, remove } of source("all", () => {}))
    if (await remove()) names.push(name);
  return names;
}

test("a finished task keeps its last lines, a running one its current file, and a container all", async () => {
  const container = async (name: string, id: string, finishedAt: number | null) => {
    const logPath = join(directory, name);
    for (const suffix of ["", ".1", ".2.gz"])
      await writeFile(logPath + suffix, `${lines(999)}end\n`);
    const labels = { "com.docker.swarm.task.id": name };
    return { id, name, labels, logPath, finishedAt: finishedAt as InstantMs | null };
  };
  const containers = [
    await container("running", taskContainerId("running"), null),
    await container("finished", taskContainerId("finished"), 1),
    await container("own", "a user's container with a task's label", 1),
  ];
  const source = logGarbage(async () => containers);
  expect(await removeAll(source)).toEqual(["finished", "running"]);
  expect((await readdir(directory)).sort().join(" ")).toBe("finished own own.1 own.2.gz running");
  expect(await read("finished")).toBe(`${lines(333)}end\n`);
  expect(await read("running")).toBe(await read("own"));
  expect(await removeAll(source)).toEqual([]);
});

test("the core's log is shortened when it exceeds 10 MB", async () => {
  await writeFile(join(directory, "core.log"), `${lines(34_000)}end\n`);
  expect(await removeAll(ownLogGarbage(directory))).toHaveLength(1);
  expect((await read("core.log")) === `${lines(16_666)}end\n`).toBe(true);
  expect(await removeAll(ownLogGarbage(directory))).toEqual([]);
});

test.each<[string, Record<string, string>, number, Record<string, string>]>([
  ["", {}, 100e9, { "max-size": "20m", "max-file": "5" }],
  ["json-file", {}, 600e6, { "max-size": "1m", "max-file": "5" }],
  ["json-file", { "max-file": "2" }, 2e9, { "max-size": "4m", "max-file": "2" }],
  ["json-file", { "max-size": "-1" }, 600e6, { "max-size": "-1" }],
  ["local", {}, 100e9, {}],
  ["local", {}, 64e6, { "max-size": "1m", "max-file": "5" }],
  ["syslog", {}, 600e6, { "cache-max-size": "1m", "cache-max-file": "5" }],
  ["journald", {}, 600e6, {}],
  ["none", {}, 600e6, {}],
])("the task log of driver '%s' with %j on %d bytes gets %j", (name, options, disk, expected) => {
  expect(withTaskLogLimit({ name, options }, disk)?.options).toEqual(expected);
});
