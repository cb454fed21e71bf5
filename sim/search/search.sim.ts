// Verifies the search with stand-ins for the simulators.
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { parseSteps } from "../../soak/episode.ts";
import { type Case, type Failure, formatCommand, groups, selectGroups } from "./cases.ts";
import { findLastSearch, Journal } from "./journal.ts";
import { Schedule } from "./schedule.ts";
import { work } from "./search.ts";
import { shrinkFailure } from "./shrink.ts";
import { Worker } from "./worker.ts";

function makeDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "shoal-search-test-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** Fails if it has the faults `kill` and `rot` for 3 seconds. */
async function runFaults(one: Case): Promise<Failure | null> {
  const { faults = ["kill", "pause", "rot", "clog"], faultMs = 16_000 } = one;
  if (!faults.includes("kill") || faultMs < 3_000) return null;
  const summary = faults.includes("rot") ? "two leaders" : "another fault";
  return { case: one, summary, details: "the details", parts: { faults, faultMs } };
}

describe("the schedule", () => {
  test("groups get the same time, and so do the simulators of a group", () => {
    const costs: Record<string, number> = { fast: 10, slow: 1_000, medium: 100 };
    const spent: Record<string, number> = {};
    const schedule = new Schedule([["fast"], ["slow", "medium"]], 1, []);
    while (schedule.finishedCount < 2_110) {
      const one = schedule.take();
      const durationMs = costs[one.simulator] ?? 0;
      spent[one.simulator] = (spent[one.simulator] ?? 0) + durationMs;
      schedule.finish({ ...one, durationMs });
    }
    expect(spent).toEqual({ fast: 20_000, slow: 10_000, medium: 10_000 });
  });

  test("free workers begin with different simulators", () => {
    const schedule = new Schedule([["a"], ["b", "c"]], 1, []);
    expect([1, 2, 3, 4].map(() => schedule.take().simulator)).toEqual(["a", "b", "a", "c"]);
  });

  test("a resumed search fills its gaps, and ignores the simulators that are not selected", () => {
    const earlier = [5, 7, 8].map((seed) => ({ simulator: "a", seed, durationMs: 1 }));
    const other = { simulator: "b", seed: 6, durationMs: 1, finding: "a fault" };
    const schedule = new Schedule([["a"]], 5, [...earlier, other]);
    expect([schedule.take().seed, schedule.take().seed]).toEqual([6, 9]);
    expect(schedule).toMatchObject({ finishedCount: 3, takenCount: 5, findings: [] });
  });

  test("a name selects a simulator or a group", () => {
    expect(selectGroups([])).toEqual(Object.values(groups));
    expect(selectGroups(["soak", "bridge"])).toEqual([["bridge"], ["soak"]]);
    expect(selectGroups(["themes"]).flat()).toContain("soak-edits");
    expect(() => selectGroups(["rafts"])).toThrow('there is no simulator "rafts"');
  });
});

describe("a search", () => {
  /** Runs two workers. Each seed takes a second, and `stop` interrupts the search. */
  async function search(
    directory: string,
    limits: { readonly seedsMax?: number; readonly endsAt?: number },
    run: (one: Case, stop: () => void) => Promise<Failure | null>,
  ) {
    const journal = new Journal(directory, 10);
    const schedule = new Schedule([["raft"]], 10, journal.earlier);
    const controller = new AbortController();
    let time = 0;
    const worker = {
      start: async () => {},
      run(one: Case) {
        time += 1_000;
        return run(one, () => controller.abort());
      },
    };
    const options = { seedsMax: 100, endsAt: 1e6, ...limits, signal: controller.signal };
    const context = { ...options, journal, schedule, now: () => time, say: () => {} };
    await Promise.all([work(context, worker), work(context, worker)]);
    return schedule;
  }

  test("an interruption and a torn line neither repeat nor omit a seed", async () => {
    const directory = makeDirectory();
    expect(findLastSearch(directory)).toBeNull();
    const first = await search(directory, { seedsMax: 8 }, async (one, stop) => {
      if (one.seed !== 14) return null;
      stop();
      return { case: one, summary: "the process ends with SIGKILL", details: "" };
    });
    expect(first.finishedCount).toBeGreaterThan(0);
    appendFileSync(join(directory, "10.jsonl"), '{"simulator":"raft","seed":14,"dur');
    expect(findLastSearch(directory)).toBe(10);
    const second = await search(directory, { seedsMax: 8 }, async () => null);
    const seeds = new Journal(directory, 10).earlier.map(({ seed }) => seed);
    expect(seeds.toSorted()).toEqual([10, 11, 12, 13, 14, 15, 16, 17]);
    expect(second.findings).toEqual([]);
  });

  test("no seed begins after the end", async () => {
    const { finishedCount } = await search(makeDirectory(), { endsAt: 6_000 }, async () => null);
    expect(finishedCount).toBe(6);
  });

  test("each finding has a file and outlasts a stop, and the first of a kind is shrunk", async () => {
    const directory = makeDirectory();
    await search(directory, { seedsMax: 4 }, async (one) =>
      one.seed > 11 ? runFaults(one) : null,
    );
    const read = (seed: number) => readFileSync(join(directory, `raft-${seed}.txt`), "utf8");
    expect(read(12)).toBe(`raft, seed 12: two leaders
Replay it: script/sim --scenario raft --from 12 --seeds 1 --faults kill,rot --fault-ms 3000
Before shrinking: script/sim --scenario raft --from 12 --seeds 1
With the fix, add this entry to sim/search/known-seeds.ts, reword its fault and format the file:
  { simulator: "raft", seed: 12, fault: "two leaders" },

the details
`);
    expect(read(13)).toContain("Replay it: script/sim --scenario raft --from 13 --seeds 1\n");
    const { findings } = await search(directory, { seedsMax: 5 }, async () => null);
    expect(findings.map(({ seed }) => seed)).toEqual([12, 13]);
  });
});

describe("shrinking", () => {
  const all = "deploy:blog:1,deploy:shop:2,deploy:blog:3,deploy:blog:4";
  async function runSteps(one: Case): Promise<Failure | null> {
    const steps = parseSteps(one.steps ?? all);
    const fails = [2, 4].every((needed) => steps.some(({ seed }) => seed === needed));
    return fails ? { case: one, summary: "rows are lost", details: "", parts: { steps } } : null;
  }
  async function shrinkSoak(simulator: string, mayContinue: boolean) {
    const failure = await runSteps({ simulator, seed: 7 });
    return (
      failure && formatCommand((await shrinkFailure(failure, runSteps, () => mayContinue)).case)
    );
  }

  test("the soak keeps the steps that the failure needs", async () => {
    expect(await shrinkSoak("soak-routes", true)).toBe(
      "script/soak --simulator --focus routes --seed 7 --steps deploy:shop:2,deploy:blog:4",
    );
  });

  test("without time, a failure stays as it is", async () => {
    expect(await shrinkSoak("soak-disasters", false)).toBe(
      "script/soak --simulator --disasters --seed 7 --seeds 1",
    );
  });
});

describe("a worker", () => {
  function createWorker(source: string): Worker {
    const program = join(makeDirectory(), "worker.mjs");
    writeFileSync(program, source);
    const worker = new Worker(program, 60_000);
    onTestFinished(() => worker.stop());
    return worker;
  }
  /** It reports its process ID as the summary. */
  const standIn = `
    process.on("message", ({ simulator }) => {
      while (simulator === "hang");
      if (simulator === "crash") throw new Error("a bug");
      const memoryBytes = simulator === "grow" ? 2 ** 32 : 0;
      process.send({ failure: { summary: String(process.pid) }, memoryBytes });
    });
    process.send({ failure: null, memoryBytes: 0 });`;
  const run = (worker: Worker, simulator: string) => worker.run({ simulator, seed: 1 });

  test("one process runs the seeds until it has grown", async () => {
    const worker = createWorker(standIn);
    const first = await run(worker, "raft");
    expect(await run(worker, "grow")).toEqual(first);
    expect(await run(worker, "raft")).not.toEqual(first);
  });

  test("a crash is a failure with its output, and the next seed runs", async () => {
    const worker = createWorker(standIn);
    expect(await run(worker, "crash")).toMatchObject({
      summary: "the process ends with the exit code 1",
      details: expect.stringContaining("Error: a bug"),
    });
    expect((await run(worker, "raft"))?.summary).toMatch(/^\d+$/);
  });

  test("a seed that hangs is a failure, and the next seed runs", async () => {
    const worker = createWorker(standIn);
    const pid = Number((await run(worker, "raft"))?.summary);
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const failure = run(worker, "hang");
    await vi.advanceTimersByTimeAsync(60_000);
    expect((await failure)?.summary).toBe("the run does not end within 60 s");
    expect(() => process.kill(pid, 0)).toThrow("ESRCH");
    expect((await run(worker, "raft"))?.summary).toMatch(/^\d+$/);
  });

  test("a program that cannot start is an error, and not the failure of a seed", async () => {
    const worker = createWorker('import "./absent.mjs";');
    await expect(run(worker, "raft")).rejects.toThrow(/^starting a worker: .*absent\.mjs/s);
  });
});
