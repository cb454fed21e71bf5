/**
 * The command line of script/mutants. It applies each mutant to a separate copy of the source and
 * reports whether it is caught.
 */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runConformance, simulate, type Verdict } from "./checks.ts";
import { applyMutant, type Copy, createCopy, createMutatedCopy, removeCopy } from "./copy.ts";
import { type Mutant, mutants } from "./mutants.ts";
import { formatMarkdown, formatOutcome, type Outcome, summarize } from "./table.ts";

const usage = `Usage: script/mutants [--only NAME]... [--seeds N] [--quick] [--markdown] [--list]

Applies each mutant to a copy of the source and runs the simulator with seeds 1, 2, 3 and so on, until one
fails. A mutant that survives the first 100 seeds is tested with etcd's transcripts, and then with more seeds.
The unmodified copy must pass first.
Exit code: 0 every mutant is caught, 1 a mutant survived, 2 invalid arguments or a mutant that no longer matches the source.
  --only NAME  test only this mutant; can be repeated
  --seeds N    maximum number of seeds per mutant (default 1000)
  --quick      use at most 60 seeds per mutant and no transcripts; some mutants will survive
  --markdown   print the table as Markdown
  --list       list the mutants without running them
`;
/** The number of mutants that are tested concurrently. */
const concurrency = 2;
/** The number of seeds that the unmodified copy must pass. */
const baselineSeeds = 60;
const quickSeeds = 60;
/** The number of seeds to run before trying the transcripts, which are fast. */
const firstSeeds = 100;
/** The timeout for one run of the simulator or of the transcripts. */
const timeoutMs = 15 * 60_000;

interface Options {
  readonly mutants: readonly Mutant[];
  readonly seeds: number;
  readonly quick: boolean;
  readonly markdown: boolean;
  readonly list: boolean;
}

function printLine(text: string): void {
  process.stdout.write(`${text}\n`);
}

function parseOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string", multiple: true },
      seeds: { type: "string" },
      quick: { type: "boolean", default: false },
      markdown: { type: "boolean", default: false },
      list: { type: "boolean", default: false },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) {
    process.stdout.write(usage);
    process.exit(0);
  }
  const chosen =
    values.only === undefined
      ? mutants
      : values.only.map((name) => {
          const mutant = mutants.find((candidate) => candidate.name === name);
          if (mutant === undefined) throw new Error(`no mutant is named ${name}; see --list`);
          return mutant;
        });
  const seeds = values.seeds ?? String(values.quick ? quickSeeds : 1000);
  if (!/^[1-9]\d{0,8}$/.test(seeds)) {
    throw new Error(`--seeds must be a positive integer, not ${seeds}`);
  }
  const { quick, markdown, list } = values;
  return { mutants: chosen, seeds: Number(seeds), quick, markdown, list };
}

/** Tests `mutant` in a separate copy. */
async function testMutant(original: Copy, mutant: Mutant, options: Options): Promise<Verdict> {
  const directory = `${original.directory}-${mutant.name}`;
  const { only } = mutant;
  try {
    createMutatedCopy(original, mutant, directory);
    const first = Math.min(firstSeeds, options.seeds);
    const checks: (() => Promise<Verdict>)[] = [];
    if (only === undefined) checks.push(() => simulate(directory, 1, first, timeoutMs));
    if (!options.quick)
      checks.push(() => runConformance(directory, transcriptDirectory(), timeoutMs));
    if (only === undefined && options.seeds > first) {
      checks.push(() => simulate(directory, first + 1, options.seeds, timeoutMs));
    }
    for (const check of checks) {
      const verdict = await check();
      if (verdict.kind !== "clean") return verdict;
    }
    return { kind: "clean", seeds: only === undefined ? options.seeds : null };
  } finally {
    removeCopy(directory);
  }
}

/**
 * Returns the directory with etcd's transcripts. It is resolved from the checkout, because a copy
 * would resolve it relative to itself.
 */
function transcriptDirectory(): string {
  return process.env["SHOAL_SHARED"] ?? join(process.cwd(), "..", "shared");
}

/**
 * Checks the unmodified source first. A checker that also rejected it would catch every mutant and
 * prove nothing.
 */
async function checkBaseline(original: Copy, quick: boolean): Promise<boolean> {
  const runs = [simulate(original.directory, 1, baselineSeeds, timeoutMs)];
  if (!quick) runs.push(runConformance(original.directory, transcriptDirectory(), timeoutMs));
  for (const verdict of await Promise.all(runs)) {
    if (verdict.kind === "clean") continue;
    printLine(`unmodified source: ${verdict.message}`);
    return false;
  }
  printLine(
    `unmodified source: clean (${baselineSeeds} seeds${quick ? "" : ", and the transcripts"})`,
  );
  return true;
}

async function main(options: Options): Promise<number> {
  if (options.list) {
    for (const { name, pitfall, what } of options.mutants) {
      printLine(`${name.padEnd(40)}${pitfall.padEnd(12)}${what}`);
    }
    return 0;
  }
  const base = mkdtempSync(join(tmpdir(), "shoal-mutants-"));
  try {
    const original = createCopy(process.cwd(), join(base, "whole"));
    for (const mutant of options.mutants) applyMutant(mutant, original.sources.get(mutant.file));
    if (!(await checkBaseline(original, options.quick))) return 1;
    const outcomes: Outcome[] = [];
    const waiting = [...options.mutants];
    const worker = async (): Promise<void> => {
      for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
        const outcome = { mutant, verdict: await testMutant(original, mutant, options) };
        outcomes.push(outcome);
        printLine(formatOutcome(outcome));
      }
    };
    await Promise.all(Array.from({ length: concurrency }, worker));
    const inOrder = options.mutants.flatMap((mutant) =>
      outcomes.filter((o) => o.mutant === mutant),
    );
    if (options.markdown) printLine(`\n${formatMarkdown(inOrder)}`);
    printLine(`\n${summarize(inOrder)}`);
    return inOrder.every(({ verdict }) => verdict.kind === "caught") ? 0 : 1;
  } finally {
    removeCopy(base);
  }
}

try {
  process.exitCode = await main(parseOptions(process.argv.slice(2)));
} catch (error) {
  process.stderr.write(`mutants: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 2;
}
