/**
 * The command line of script/security-mutants. It removes each security measure from a copy of the
 * native core, and checks that its test fails.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { run } from "./cargo.ts";
import { copyNative, mutate, without } from "./copy.ts";
import type { MutantTest, SecurityMutant } from "./mutant.ts";
import { mutants } from "./mutants/index.ts";
import { isCaught, markdown, type Outcome, outcomeLine, sumUp, testName } from "./table.ts";

const usage = `Usage: script/security-mutants [--only NAME]... [--markdown] [--list]

Takes one security measure at a time out of a copy of the native core, builds the copy and runs the test of the measure:
it must fail. First, each of these tests has to pass in the copy as it is. Needs root, as the tests make real containers;
they run in namespaces in which the machine's disks are read-only. The copy and what is built of it stay in .security-mutants.
Exit code: 0 every mutant is caught, 1 one is not, 2 bad arguments, or a mutant that does not fit the source any more.
  --only NAME  this mutant; may be given several times
  --markdown   print the table as Markdown
  --list       print the mutants and run nothing
`;

interface Options {
  readonly mutants: readonly SecurityMutant[];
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
  return { mutants: chosen, markdown: values.markdown, list: values.list };
}

/**
 * Runs each test on the unmodified source first, because a test that already fails proves nothing
 * about a mutant.
 */
async function provesClean(folder: string, mutants: readonly SecurityMutant[]): Promise<boolean> {
  const tests = new Map<string, MutantTest>(mutants.map(({ test }) => [testName(test), test]));
  let clean = true;
  for (const [name, test] of [...tests].sort(([one], [other]) => (one < other ? -1 : 1))) {
    const verdict = await run(folder, test);
    if (verdict.kind === "passed") continue;
    say(`without a change: ${name}: ${verdict.kind}: ${verdict.said}`);
    clean = false;
  }
  if (clean) say(`without a change: ${tests.size} tests pass`);
  return clean;
}

async function attempt(folder: string, mutant: SecurityMutant): Promise<Outcome> {
  const begun = performance.now();
  const putBack = mutate(mutant, folder);
  try {
    const verdict = await run(folder, mutant.test);
    return { mutant, verdict, seconds: (performance.now() - begun) / 1_000 };
  } finally {
    putBack();
  }
}

async function main(options: Options): Promise<number> {
  if (options.list) {
    for (const { name, item, what } of options.mutants) {
      say(`${name.padEnd(34)}${item.padEnd(32)}${what}`);
    }
    return 0;
  }
  const folder = join(process.cwd(), ".security-mutants");
  mkdirSync(folder, { recursive: true });
  copyNative(process.cwd(), folder);
  for (const mutant of options.mutants) without(mutant, folder);
  if (!(await provesClean(folder, options.mutants))) return 1;
  const outcomes: Outcome[] = [];
  for (const mutant of options.mutants) {
    const outcome = await attempt(folder, mutant);
    outcomes.push(outcome);
    say(outcomeLine(outcome));
  }
  if (options.markdown) say(`\n${markdown(outcomes)}`);
  say(`\n${sumUp(outcomes)}`);
  return outcomes.every(isCaught) ? 0 : 1;
}

try {
  process.exitCode = await main(optionsOf(process.argv.slice(2)));
} catch (error) {
  process.stderr.write(`security-mutants: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 2;
}
