/** Runs a plan through the queue, and measures it. */
import { setMaxListeners } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Part, Times } from "./budget.ts";
import type { Durations, Measurement } from "./durations.ts";
import { listJobs, type PlannedJob } from "./jobs.ts";
import type { Plan } from "./plan.ts";
import { runQueue } from "./queue.ts";
import type { FileResult } from "./results.ts";
import { canIsolate } from "./sandbox.ts";
import { Steps } from "./steps.ts";

export interface Run {
  readonly results: readonly FileResult[];
  readonly times: Times;
  /** The durations of the files that have passed. */
  readonly measurements: readonly Measurement[];
}

export async function runPlan(
  plan: Plan,
  durations: Durations,
  options: { readonly cpus: number; readonly signal: AbortSignal },
): Promise<Run> {
  const startedAt = performance.now();
  const { signal } = options;
  setMaxListeners(0, signal);
  const folder = mkdtempSync(join(tmpdir(), "shoal-test-"));
  const rustFiles = plan.files.filter(({ kind }) => kind === "native");
  const steps = new Steps({ folder, rustFiles, isIsolated: await canIsolate(), signal });
  const results: FileResult[] = [];
  const measurements: Measurement[] = [];
  const partSeconds = new Map<Part, number>();
  const runJob = async (job: PlannedJob) => {
    const jobStartedAt = performance.now();
    const ofJob = await steps.run(job);
    if (signal.aborted) return;
    const [part, seconds] = [findPart(job), (performance.now() - jobStartedAt) / 1_000];
    partSeconds.set(part, (partSeconds.get(part) ?? 0) + seconds);
    results.push(...ofJob);
    measurements.push(...measure(job, ofJob));
  };
  try {
    await runQueue(listJobs(plan, durations), runJob, options);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  const totalSeconds = (performance.now() - startedAt) / 1_000;
  return { results, measurements, times: { totalSeconds, partSeconds } };
}

function findPart(job: PlannedJob): Part {
  if ("check" in job) return "checks";
  if (job.kind === "vm" || job.kind === "arm64" || job.kind === "hosts") return "guests";
  return job.files[0].depth !== "short" && job.files[0].hasLongTests ? "long" : job.kind;
}

function measure(job: PlannedJob, results: readonly FileResult[]): readonly Measurement[] {
  const passed = results.filter(({ failures }) => failures.length === 0);
  return passed.flatMap(({ file: name, seconds }): Measurement[] => {
    if ("check" in job) return [{ name, kind: "check", depth: "short", seconds }];
    const file = job.files.find(({ path }) => path === name);
    const depth = file?.hasLongTests ? file.depth : "short";
    const isWhole = file !== undefined && file.filters === undefined;
    return isWhole && depth !== "long" ? [{ name, kind: job.kind, depth, seconds }] : [];
  });
}
