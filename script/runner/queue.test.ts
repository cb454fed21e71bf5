import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Job, type Load, pickJob, runQueue } from "./queue.ts";

const job = (name: string, load: Load, seconds: number, after = ""): Job => ({
  name,
  load,
  seconds,
  after,
});
const waiting = (count: number) => Array.from({ length: count }, () => job("w", "waiting", 1));
const computing = (count: number) => Array.from({ length: count }, () => job("c", "computing", 1));
const pending = [job("nodes", "waiting", 90), job("unit", "computing", 60)];

test.each([
  ["the longest job starts first, whatever its kind", [], "nodes"],
  ["a computing job joins three waiting ones", waiting(3), "unit"],
  ["a waiting job joins two computing ones", computing(2), "nodes"],
  ["nothing joins three waiting jobs and a computing one", [...waiting(3), ...computing(1)], null],
  ["nothing joins guests", [job("vm", "exclusive", 1)], null],
])("with two CPUs, %s", (_, running, name) => {
  expect(pickJob(pending, running, 2)?.name ?? null).toBe(name);
});

test("a short build starts before long jobs, if a longer one needs it", () => {
  const jobs = [...pending, job("build", "computing", 5), job("long", "waiting", 99, "build")];
  expect(pickJob(jobs, [], 2)?.name).toBe("build");
});

test("each job runs once, after the job that it needs", async () => {
  const load = fc.constantFrom<Load>("computing", "waiting", "exclusive");
  const shapes = fc.array(fc.tuple(load, fc.nat(100), fc.nat(20)), { maxLength: 20 });
  const cpuCounts = fc.integer({ min: 1, max: 4 });
  await fc.assert(
    fc.property(shapes, cpuCounts, async (list, cpus) => {
      const jobs = list.map(([kind, seconds, needed], index) =>
        job(String(index), kind, seconds, needed < index ? String(needed) : ""),
      );
      const ended = [""];
      const run = async ({ name, after, seconds }: Job) => {
        expect(ended).toContain(after);
        for (let turn = 0; turn < seconds; turn++) await Promise.resolve();
        ended.push(name);
      };
      await runQueue(jobs, run, { cpus, signal: new AbortController().signal });
      expect(ended.toSorted()).toEqual(["", ...jobs.map(({ name }) => name)].sort());
    }),
  );
});

test("no job starts after an interruption", async () => {
  const interruption = new AbortController();
  const started: string[] = [];
  const run = async ({ name }: Job) => {
    started.push(name);
    interruption.abort();
  };
  await runQueue(pending, run, { cpus: 2, signal: interruption.signal });
  expect(started).toEqual(["nodes"]);
});
