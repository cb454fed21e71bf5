/** Formats the result of each mutant as a terminal line, or as a table for docs/. */
import { truncateMessage } from "../../sim/mutants/table.ts";
import type { Verdict } from "./cargo.ts";
import type { MutantTest, SecurityMutant } from "./mutant.ts";

/** The test's result on a copy without the measure. */
export interface Outcome {
  readonly mutant: SecurityMutant;
  readonly verdict: Verdict;
  readonly seconds: number;
}

/** Formats one result: the mutant's name, its checklist item, and the test's message. */
export function outcomeLine({ mutant, verdict, seconds }: Outcome): string {
  const [word, said] = cells(verdict);
  const columns = [mutant.name.padEnd(34), mutant.item.padEnd(32), word.padEnd(17)];
  return `${columns.join("")}${seconds.toFixed(1).padStart(6)} s  ${truncateMessage(said)}`;
}

/** Formats all results as a Markdown table. */
export function markdown(outcomes: readonly Outcome[]): string {
  const head = "| mutant | item | without it | the test that fails then | what it says |";
  const rows = outcomes.map(({ mutant, verdict }) => {
    const [word, said] = cells(verdict);
    const places = mutant.because === undefined ? "" : ` (${mutant.because})`;
    const told =
      word === "caught" ? truncateMessage(said) : `${word} ${truncateMessage(said)}`.trim();
    const columns = [
      mutant.name,
      mutant.item,
      `${mutant.what}${places}`,
      testName(mutant.test),
      told,
    ];
    return `| ${columns.map((text) => text.replaceAll("|", "\\|")).join(" | ")} |`;
  });
  return [head, "|---|---|---|---|---|", ...rows].join("\n");
}

/** Summarizes how many mutants were caught. */
export function sumUp(outcomes: readonly Outcome[]): string {
  const caught = outcomes.filter(isCaught).length;
  return `${caught} of ${outcomes.length} mutants are caught by their test`;
}

/** Returns true if the test compiled and then failed on the mutant. */
export function isCaught({ verdict }: Outcome): boolean {
  return verdict.kind === "failed";
}

/** Returns a short, unambiguous name for a test, including its location. */
export function testName({ crate, target, name }: MutantTest): string {
  const place = target.startsWith("--") ? "src" : `tests/${target}`;
  return `${crate.replace(/^shoal-/, "")}/${place} ${name}`;
}

function cells(verdict: Verdict): readonly [word: string, said: string] {
  switch (verdict.kind) {
    case "failed":
      return ["caught", verdict.said];
    case "passed":
      return ["NOT CAUGHT", ""];
    case "does not compile":
      return ["DOES NOT COMPILE", verdict.said];
    case "broken":
      return ["NO VERDICT", verdict.said];
    default:
      return verdict satisfies never;
  }
}
