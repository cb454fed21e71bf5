/** The command line of script/mutants: each mutant in a copy of its own, and whether it is caught. */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runConformance, simulate, type Verdict } from "./checks.ts";
import { applyMutant, type Copy, createCopy, createMutatedCopy, removeCopy } from "./copy.ts";
import { type Mutant, mutants } from "./mutants.ts";
import { caughtLine, markdown, type Outcome, sumUp } from "./table.ts";

const usage = `Usage: script/mutants [--only NAME]... [--seeds N] [--quick] [--markdown] [--list]

Makes one mutant at a time in a copy of the source and runs the simulator on it, seeds 1, 2, 3 and so on, until one
fails. What the first 100 seeds do not catch goes to etcd's transcripts, and what these do not either, to more seeds.
First the copy without a change has to be clean.
Exit code: 0 every mutant is caught, 1 one is not, 2 bad arguments, or a mutant that does not fit the source any more.
  --only NAME  this mutant; may be given several times
  --seeds N    at most so many seeds a mutant (default 1000)
  --quick      at most 60 seeds a mutant, and no transcripts: some mutants are not caught then
  --markdown   print the table as Markdown
  --list       print the mutants and run nothing
`;
/** Mutants that are tried at a time. */
const atATime = 2;
/** Seeds that the copy without a change must stand. */
const cleanSeeds = 60;
const quickSeeds = 60;
/** Seeds before the transcripts, which are quick, have their turn. */
const firstSeeds = 100;
/** For all seeds of one mutant, and for the transcripts. */
const limitMs = 15 * 60_000;

interface Options {
  readonly mutants: readonly Mutant[];
  readonly seeds: number;
  readonly quick: boolean;
  readonly markdown: boolean;
  readonly list: boolean;
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function optionsOf(args: readonly string[]): Options {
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
          const mutant = mutants.find((one) => one.name === name);
          if (mutant === undefined) throw new Error(`no mutant is named ${name}; see --list`);
          return mutant;
        });
  const seeds = values.seeds ?? String(values.quick ? quickSeeds : 1000);
  if (!/^[1-9]\d{0,8}$/.test(seeds)) {
    throw new Error(`--seeds takes a whole number from 1, not ${seeds}`);
  }
  const { quick, markdown, list } = values;
  return { mutants: chosen, seeds: Number(seeds), quick, markdown, list };
}

/** Tries `mutant` in a copy of its own. */
async function attempt(whole: Copy, mutant: Mutant, options: Options): Promise<Verdict> {
  const folder = `${whole.folder}-${mutant.name}`;
  const { only } = mutant;
  try {
    createMutatedCopy(whole, mutant, folder);
    const first = Math.min(firstSeeds, options.seeds);
    const checks: (() => Promise<Verdict>)[] = [];
    if (only === undefined) checks.push(() => simulate(folder, 1, first, limitMs));
    if (!options.quick) checks.push(() => runConformance(folder, dataFolder(), limitMs));
    if (only === undefined && options.seeds > first) {
      checks.push(() => simulate(folder, first + 1, options.seeds, limitMs));
    }
    for (const check of checks) {
      const verdict = await check();
      if (verdict.kind !== "clean") return verdict;
    }
    return { kind: "clean", seeds: only === undefined ? options.seeds : null };
  } finally {
    removeCopy(folder);
  }
}

/** Where etcd's transcripts lie, seen from the checkout: a copy would look beside itself. */
function dataFolder(): string {
  return process.env["SHOAL_SHARED"] ?? join(process.cwd(), "..", "shared");
}

/** Runs the unchanged source first: a checker that refuses it, too, would catch every mutant and prove nothing. */
async function provesClean(whole: Copy, quick: boolean): Promise<boolean> {
  const runs = [simulate(whole.folder, 1, cleanSeeds, limitMs)];
  if (!quick) runs.push(runConformance(whole.folder, dataFolder(), limitMs));
  for (const verdict of await Promise.all(runs)) {
    if (verdict.kind === "clean") continue;
    say(`without a change: ${verdict.said}`);
    return false;
  }
  say(`without a change: clean (${cleanSeeds} seeds${quick ? "" : ", and the transcripts"})`);
  return true;
}

async function main(options: Options): Promise<number> {
  if (options.list) {
    for (const { name, pitfall, what } of options.mutants) {
      say(`${name.padEnd(40)}${pitfall.padEnd(12)}${what}`);
    }
    return 0;
  }
  const base = mkdtempSync(join(tmpdir(), "shoal-mutants-"));
  try {
    const whole = createCopy(process.cwd(), join(base, "whole"));
    for (const mutant of options.mutants) applyMutant(mutant, whole.sources.get(mutant.file));
    if (!(await provesClean(whole, options.quick))) return 1;
    const outcomes: Outcome[] = [];
    const waiting = [...options.mutants];
    const worker = async (): Promise<void> => {
      for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
        const outcome = { mutant, verdict: await attempt(whole, mutant, options) };
        outcomes.push(outcome);
        say(caughtLine(outcome));
      }
    };
    await Promise.all(Array.from({ length: atATime }, worker));
    const inOrder = options.mutants.flatMap((mutant) =>
      outcomes.filter((o) => o.mutant === mutant),
    );
    if (options.markdown) say(`\n${markdown(inOrder)}`);
    say(`\n${sumUp(inOrder)}`);
    return inOrder.every(({ verdict }) => verdict.kind === "caught") ? 0 : 1;
  } finally {
    removeCopy(base);
  }
}

try {
  process.exitCode = await main(optionsOf(process.argv.slice(2)));
} catch (error) {
  process.stderr.write(`mutants: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 2;
}
