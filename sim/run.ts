/**
 * The simulator's command line. It simulates only Raft by default, and whole clusters with
 * --scenario NAME. See `script/sim --help`.
 */
import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { formatMarkdown, formatText, RaftReport } from "./raft/report.ts";
import { runRaftSeed } from "./raft/simulation.ts";
import { findScenario, scenarios } from "./scenarios/all.ts";
import type { Scenario } from "./scenarios/scenario.ts";
import {
  AbsentFault,
  formatSimCommand,
  type Reduction,
  reduceRaftMix,
  reduceScenario,
} from "./search/reduction.ts";
import { type RunResult, runSeed } from "./simulation.ts";

const usage = `Usage: script/sim [--seeds N] [--from S] [--minutes M] [--scenario NAME] [--stop-at-first] [--trace]

Runs seeded simulations. The same seed produces the same run. Exit code: 0 clean, 1 invariant violated, 2 invalid arguments.
  --seeds N        number of seeds (default 1000, or 200 for cluster scenarios)
  --from S         the first seed (default 1)
  --minutes M      run seeds for M minutes; overrides --seeds
  --scenario NAME  one of the scenarios below (default raft)
  --faults LIST    keep only these of the kinds of faults that the seed draws
  --fault-ms N     inject faults for N simulated milliseconds
  --stop-at-first  stop at the first failing seed
  --trace          print every event; intended for a single seed
  --markdown       print the summary table as Markdown (raft only)
  --table FILE     write the Markdown table to FILE (raft only)

Scenarios:
  ${"raft".padEnd(20)} Raft alone: production core, driver and log, on simulated disks, clocks and networks
Whole clusters:
${scenarios.map(({ name, about }) => `  ${name.padEnd(20)} ${about}`).join("\n")}
`;
/** The interval between progress lines, in ms. */
const progressMs = 10_000;

interface Options extends Reduction {
  readonly seeds: number;
  readonly from: number;
  readonly untilMs: number | null;
  /** The cluster scenario, or null to simulate only Raft. */
  readonly scenario: Scenario | null;
  readonly stopAtFirst: boolean;
  readonly trace: boolean;
  readonly markdown: boolean;
  readonly table: string | null;
}

function printLine(line: string): void {
  process.stdout.write(`${line}\n`);
}

function parseOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: { type: "string" },
      from: { type: "string", default: "1" },
      minutes: { type: "string" },
      scenario: { type: "string", default: "raft" },
      faults: { type: "string" },
      "fault-ms": { type: "string" },
      "stop-at-first": { type: "boolean", default: false },
      trace: { type: "boolean", default: false },
      markdown: { type: "boolean", default: false },
      table: { type: "string" },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) {
    process.stdout.write(usage);
    process.exit(0);
  }
  const scenario = values.scenario === "raft" ? null : findScenario(values.scenario);
  if (scenario === undefined) throw new Error(`unknown scenario: ${values.scenario}`);
  const { minutes, "fault-ms": faultMs, seeds = scenario === null ? "1000" : "200" } = values;
  return {
    seeds: minutes === undefined ? parseInteger("--seeds", seeds) : Number.MAX_SAFE_INTEGER,
    from: parseInteger("--from", values.from),
    untilMs:
      minutes === undefined
        ? null
        : performance.now() + parsePositiveNumber("--minutes", minutes) * 60_000,
    scenario,
    faults: values.faults?.split(","),
    faultMs: faultMs === undefined ? undefined : parseInteger("--fault-ms", faultMs),
    stopAtFirst: values["stop-at-first"],
    trace: values.trace,
    markdown: values.markdown,
    table: values.table ?? null,
  };
}

function parseInteger(flag: string, text: string): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value)) {
    throw new Error(`${flag} must be a non-negative integer, not ${text}`);
  }
  return value;
}

function parsePositiveNumber(flag: string, text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new Error(`${flag} must be a positive number, not ${text}`);
  return value;
}

interface SeedResult {
  readonly violation: string | null;
  readonly traceHash: string;
  readonly simulatedMs: number;
}

/** Runs the seeds in order, and prints violations and progress. `name` is the scenario name. */
async function runSeeds(
  options: Options,
  name: string,
  run: (seed: number, trace: ((atMs: number, label: string) => void) | null) => Promise<SeedResult>,
): Promise<void> {
  const startedAt = performance.now();
  let lastProgressAt = startedAt;
  let completedCount = 0;
  let currentSeed = options.from;
  const printCommand = () =>
    printLine(`  reproduce: ${formatSimCommand(name, currentSeed, options)}`);
  process.on("unhandledRejection", (error) => {
    printLine(`seed ${currentSeed}: VIOLATION: unhandled promise rejection: ${String(error)}`);
    printCommand();
    process.exit(1);
  });
  const trace = options.trace
    ? (atMs: number, label: string) => printLine(`${(atMs / 1_000).toFixed(3)} ${label}`)
    : null;
  for (let seed = options.from; seed < options.from + options.seeds; seed += 1) {
    if (options.untilMs !== null && performance.now() >= options.untilMs) break;
    currentSeed = seed;
    const result = await run(seed, trace);
    completedCount += 1;
    if (result.violation !== null) {
      printLine(
        `seed ${seed}: VIOLATION after ${(result.simulatedMs / 1_000).toFixed(3)} s: ${result.violation}`,
      );
      printCommand();
      if (options.stopAtFirst) break;
    } else if (options.seeds === 1) {
      printLine(`seed ${seed}: clean, trace ${result.traceHash}`);
    }
    if (performance.now() - lastProgressAt >= progressMs) {
      lastProgressAt = performance.now();
      printLine(`… ${completedCount} seeds, ${Math.round((lastProgressAt - startedAt) / 1_000)} s`);
    }
  }
}

async function main(options: Options): Promise<number> {
  const startedAt = performance.now();
  const seconds = (): number => (performance.now() - startedAt) / 1_000;
  const { scenario } = options;
  if (scenario === null) {
    const report = new RaftReport();
    await runSeeds(options, "raft", async (seed, trace) => {
      const result = await runRaftSeed(seed, trace, (mix) => reduceRaftMix(mix, options));
      report.add(result);
      return result;
    });
    const { user, system } = process.cpuUsage();
    const rows = report.rows(seconds(), (user + system) / 1e6);
    printLine("");
    process.stdout.write(options.markdown ? formatMarkdown(rows) : formatText(rows));
    if (options.table !== null) writeFileSync(options.table, formatMarkdown(rows));
    return report.violations.length === 0 ? 0 : 1;
  }
  const results: RunResult[] = [];
  await runSeeds(options, scenario.name, async (seed, trace) => {
    const result = await runSeed(seed, reduceScenario(scenario, options), trace);
    results.push(result);
    return result;
  });
  return printSummary(results, seconds(), scenario);
}

function printSummary(results: readonly RunResult[], seconds: number, scenario: Scenario): number {
  const sum = (select: (result: RunResult) => number): number =>
    results.reduce((total, result) => total + select(result), 0);
  const formatCount = (value: number): string => Math.round(value).toLocaleString("en-US");
  const violations = results.filter((result) => result.violation !== null).length;
  const nodeTicks = sum((result) => result.nodeTicks);
  const slowest = results.reduce((max, result) => Math.max(max, result.convergedMs), 0);
  let combinedTraceHash = 0;
  for (const { traceHash } of results) {
    combinedTraceHash = (Math.imul(combinedTraceHash, 31) + Number.parseInt(traceHash, 16)) >>> 0;
  }
  printLine("");
  for (const [label, value] of [
    ["scenario", scenario.name],
    ["seeds", formatCount(results.length)],
    ["wall time", `${seconds.toFixed(1)} s`],
    ["simulated time", `${formatCount(sum((result) => result.simulatedMs) / 1_000)} s`],
    ["node-ticks", formatCount(nodeTicks)],
    ["node-ticks per second", formatCount(nodeTicks / seconds)],
    [
      "events",
      `${formatCount(sum((result) => result.events))} (${formatCount(sum((result) => result.events) / seconds)} per second)`,
    ],
    ["log entries", formatCount(sum((result) => result.entries))],
    ["terms with a leader", formatCount(sum((result) => result.terms))],
    ["requests", formatCount(sum((result) => result.requests))],
    ["acknowledged writes", formatCount(sum((result) => result.acknowledged))],
    ["linearizable reads", formatCount(sum((result) => result.reads))],
    ["messages delivered", formatCount(sum((result) => result.delivered))],
    ["messages dropped", formatCount(sum((result) => result.dropped))],
    ["crashes", formatCount(sum(({ faults }) => faults.crashes))],
    ["power-offs", formatCount(sum(({ faults }) => faults.powerOffs))],
    ["pauses", formatCount(sum(({ faults }) => faults.pauses))],
    ["clock jumps", formatCount(sum(({ faults }) => faults.clockJumps))],
    ["partitions", formatCount(sum(({ faults }) => faults.partitions))],
    ["failed syncs", formatCount(sum(({ faults }) => faults.syncErrors))],
    ["other faults", formatCount(sum(({ faults }) => faults.others))],
    ["preempted tasks", formatCount(sum((result) => result.preemptedTasks))],
    ["resumed tasks", formatCount(sum((result) => result.resumedTasks))],
    ["placed on data node", formatCount(sum((result) => result.placementsOnDataNode))],
    ["slowest to converge", `${(slowest / 1_000).toFixed(1)} s`],
    ["trace of all seeds", combinedTraceHash.toString(16).padStart(8, "0")],
    ["violations", formatCount(violations)],
  ] as const) {
    printLine(`${label.padEnd(24)}${value}`);
  }
  return violations === 0 ? 0 : 1;
}

let options: Options;
try {
  options = parseOptions(process.argv.slice(2));
} catch (error) {
  process.stderr.write(`sim: ${error instanceof Error ? error.message : error}\n\n${usage}`);
  process.exit(2);
}
process.exitCode = await main(options).catch((error: unknown) => {
  if (!(error instanceof AbsentFault)) throw error;
  process.stderr.write(`sim: ${error.message}\n`);
  return 2;
});
