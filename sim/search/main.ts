/** The program behind `script/search`. */
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runMain } from "../../cluster-tests/lib/run-main.ts";
import { present } from "../../src/lib/assert.ts";
import { groups, selectGroups } from "./cases.ts";
import { findLastSearch, Journal } from "./journal.ts";
import { Schedule } from "./schedule.ts";
import { type Search, work } from "./search.ts";
import { Worker } from "./worker.ts";

const listMembers = (members: readonly string[]) =>
  members.join(" ").replace(/(.{1,80})(?: |$)/g, "\n    $1");
const usage = `Usage:  script/search [--minutes N] [--seeds N] [--from SEED] [--only SIMULATOR]...

Runs new seeds in all simulators on all cores, and shrinks what it finds. A search that was stopped
continues when it is started again with the same code. Its state and its findings are in .search.

  --minutes N       Begin no seed after N minutes (default 10, or no limit with --seeds)
  --seeds N         Stop when the search has N seeds in all, including those before it was stopped
  --from SEED       The first seed of each simulator (default: that of the last search, or random)
  --only SIMULATOR  Use only this simulator or group

Exit code: 0 without a finding, 1 with one, 2 after an error, 130 if interrupted without a finding.

Each of these groups gets the same time:
${Object.entries(groups)
  .map(([name, members]) => `  ${name}${members.length > 1 ? listMembers(members) : ""}`)
  .join("\n")}`;

/** A seed that takes longer is a finding. The slowest take about a minute on an idle machine. */
const seedMsMax = 10 * 60_000;
const progressMs = 30_000;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

function readOptions() {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    options: {
      minutes: text,
      seeds: text,
      from: text,
      only: { ...text, multiple: true },
      help: { type: "boolean" },
    },
  });
  const readNumber = (name: "minutes" | "seeds" | "from", pattern: RegExp, kind: string) => {
    const value = values[name];
    if (value === undefined) return undefined;
    if (pattern.test(value)) return Number(value);
    throw new Error(`--${name} must be ${kind}, not "${value}"`);
  };
  const seeds = readNumber("seeds", /^[1-9]\d*$/, "a positive whole number");
  const minutes = readNumber("minutes", /^(?=.*[1-9])\d+(\.\d+)?$/, "a positive number");
  return {
    help: values.help,
    selected: selectGroups(values.only ?? []),
    from: readNumber("from", /^\d{1,15}$/, "a whole number of at most 15 digits"),
    seedsMax: seeds ?? Number.POSITIVE_INFINITY,
    durationMs: (minutes ?? (seeds === undefined ? 10 : Number.POSITIVE_INFINITY)) * 60_000,
  };
}

/** Runs the search on all cores. Returns false if it was interrupted. */
async function runWorkers(search: Omit<Search, "signal">): Promise<boolean> {
  const program = join(import.meta.dirname, "worker-main.js");
  const workers = Array.from(
    { length: availableParallelism() },
    () => new Worker(program, seedMsMax),
  );
  const controller = new AbortController();
  const { signal } = controller;
  const stop = () => {
    controller.abort();
    return Promise.all(workers.map((worker) => worker.stop()));
  };
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.once(name, stop);
  const { schedule, now } = search;
  const beganAt = now();
  const timer = setInterval(() => {
    const minutes = ((now() - beganAt) / 60_000).toFixed(1);
    say(`${minutes} min: ${describeCounts(schedule)}`);
  }, progressMs);
  try {
    await Promise.all(workers.map((worker) => work({ ...search, signal }, worker)));
    return !signal.aborted;
  } catch (error) {
    // A signal also stops the workers that are still starting.
    if (signal.aborted) return false;
    throw error;
  } finally {
    clearInterval(timer);
    await stop();
  }
}

function describeCounts({ finishedCount, findings }: Schedule): string {
  return `${finishedCount} seeds, ${findings.length} with a finding`;
}

runMain("search", async () => {
  const { help, selected, seedsMax, durationMs, ...options } = readOptions();
  if (help) {
    say(usage);
    return 0;
  }
  const directory = present(process.env["SEARCH_DIRECTORY"], "the directory from script/search");
  const from = options.from ?? findLastSearch(directory) ?? randomInt(1e9);
  const journal = new Journal(directory, from);
  const schedule = new Schedule(selected, from, journal.earlier);
  const verb =
    schedule.finishedCount > 0 ? `continues after ${describeCounts(schedule)}` : "begins";
  say(`The search from seed ${from} ${verb}. Its state is in ${directory}.`);
  const now = () => performance.now();
  const endsAt = now() + durationMs;
  const isComplete = await runWorkers({ schedule, journal, seedsMax, endsAt, now, say });
  say(["", ...schedule.describe(), describeCounts(schedule)].join("\n"));
  for (const result of schedule.findings) say(`${journal.findingPath(result)}: ${result.finding}`);
  if (!isComplete) say("The search was interrupted. Start it again to continue.");
  return schedule.findings.length > 0 ? 1 : isComplete ? 0 : 130;
});
