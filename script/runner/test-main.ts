/** The program behind `script/test`. */
import { rmSync } from "node:fs";
import { availableParallelism } from "node:os";
import { resolve } from "node:path";
import { calibrate, describeTimes, findBudget } from "./budget.ts";
import { print, runCommand, runMain } from "./command.ts";
import { recordDurations } from "./durations.ts";
import { excuses } from "./excuses.ts";
import { readInventory } from "./inventory.ts";
import { planRun } from "./plan.ts";
import { parseRequest, UsageError } from "./request.ts";
import { failedFile } from "./results.ts";
import { shareCount } from "./rotation.ts";
import { runPlan } from "./run.ts";
import { judge } from "./verdict.ts";

/** Each job of real nodes needs up to a gigabyte of memory, which more CPUs do not imply. */
const cpusMax = 8;

const log = process.env["SHOAL_TEST_LOG"];
process.on("exit", (code) => {
  // The code 2 means that no test has begun.
  if (code !== 1 && log) rmSync(log, { force: true });
});

await runMain(async () => {
  const { env } = process;
  const asksForLong = env["SHOAL_LONG_TESTS"] === "1" ? ["--long"] : [];
  const request = parseRequest([...asksForLong, ...process.argv.slice(2)], env["SHOAL_TEST_SEED"]);
  const inventory = readInventory();
  const plan = planRun(request, inventory);
  if (request.isListing) {
    for (const { path, filters = [], depth } of plan.files) {
      print([path, ...filters, ...(depth === request.depth ? [] : ["(long)"])].join(" "));
    }
    return true;
  }
  if (plan.setup.length > 0 && !(await runCommand(["script/setup", ...plan.setup])).hasSucceeded) {
    throw new UsageError(
      'no test ran, because a program is missing. The quick tier does not need it: run "script/test".',
    );
  }

  // Without a seed, each test makes the same choices in every run.
  if (request.seed !== null) {
    env["SIM_FROM"] ??= String(request.seed);
    env["SHOAL_TEST_SEED"] = String(request.seed);
  }
  env["NODE_COMPILE_CACHE"] ??= resolve("node_modules/.cache/compiled");
  if (plan.share !== null)
    print(`This run has share ${plan.share} of ${shareCount} of the long tests.`);
  const cpus = Math.min(availableParallelism(), cpusMax);
  const firstCalibrationMs = calibrate();
  const interruption = new AbortController();
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interruption.abort());
  // The reader of the output may end first, and the jobs must still be removed.
  process.stdout.on("error", () => interruption.abort());
  const { signal } = interruption;
  const run = await runPlan(plan, inventory.durations, { cpus, signal });
  // A virtual CPU can be slow for a moment, so the machine is measured twice.
  const machine = { cpus, calibrationMs: Math.min(firstCalibrationMs, calibrate()) };
  if (request.isRecording) recordDurations(run.measurements);

  const isStrict = env["SHOAL_STRICT"] === "1";
  const interrupted = signal.aborted ? [failedFile("script/test", "it was interrupted")] : [];
  const { summary, failures, total, hasPassed } = judge([...run.results, ...interrupted], {
    isStrict,
    excuses,
  });
  print(`\n${summary}\n${describeTimes(run.times, findBudget(request), machine)}\n`);
  // The failures come last, because CI may keep only the end of a log.
  if (!hasPassed) {
    const flags = [
      ...(request.seed === null ? [] : [`--seed ${request.seed}`]),
      ...(plan.share === null ? [] : [`--share ${plan.share}`]),
    ];
    const repetition = flags.length > 0 ? `To repeat this run, add ${flags.join(" ")}.\n` : "";
    print(`${failures}\n${repetition}The log is kept in ${log}.\n`);
  }
  print(total);
  return hasPassed;
});
