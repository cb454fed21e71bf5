/** Formats mutation test results as terminal lines or as a Markdown table. */

import type { Verdict } from "./checks.ts";
import type { Mutant } from "./mutants.ts";

export interface Outcome {
  readonly mutant: Mutant;
  readonly verdict: Verdict;
}

/**
 * Formats one result: the mutant's name, its pitfall, the check that caught it, the number of
 * seeds, and the checker's message.
 */
export function formatOutcome({ mutant, verdict }: Outcome): string {
  const [caughtBy, seeds, message] = cells(verdict);
  const columns = [
    mutant.name.padEnd(40),
    mutant.pitfall.padEnd(12),
    caughtBy.padEnd(12),
    seeds.padStart(5),
  ];
  return `${columns.join("")}  ${truncateMessage(message)}`;
}

/** Formats all results as a Markdown table. */
export function formatMarkdown(outcomes: readonly Outcome[]): string {
  const head = "| mutant | pitfall | injected bug | caught by | seeds | checker message |";
  const rows = outcomes.map(({ mutant, verdict }) => {
    const [caughtBy, seeds, message] = cells(verdict);
    const text = truncateMessage(message).replaceAll("|", "\\|");
    return `| ${mutant.name} | ${mutant.pitfall} | ${mutant.what} | ${caughtBy} | ${seeds} | ${text} |`;
  });
  return [head, "|---|---|---|---|---:|---|", ...rows].join("\n");
}

/** Summarizes how many mutants were caught, and how many seeds the simulator needed. */
export function summarize(outcomes: readonly Outcome[]): string {
  const caught = outcomes.filter(({ verdict }) => verdict.kind === "caught").length;
  const seeds = outcomes
    .flatMap(({ verdict }) => (verdict.kind === "caught" ? [verdict.seeds ?? []].flat() : []))
    .sort((a, b) => a - b);
  const median = seeds[Math.floor((seeds.length - 1) / 2)];
  const seedSummary =
    median === undefined
      ? ""
      : `; by the simulator ${seeds.length}: median ${median} seeds, maximum ${seeds.at(-1)}`;
  return `${caught} of ${outcomes.length} mutants caught${seedSummary}`;
}

function cells(verdict: Verdict): readonly [by: string, seeds: string, message: string] {
  switch (verdict.kind) {
    case "caught":
      return [verdict.by, String(verdict.seeds ?? "-"), verdict.message];
    case "clean":
      return ["NOT CAUGHT", String(verdict.seeds ?? "-"), ""];
    case "broken":
      return ["NO VERDICT", "-", verdict.message];
    default:
      return verdict satisfies never;
  }
}

const MESSAGE_LENGTH_MAX = 140;

/** Collapses a message to one line of at most `MESSAGE_LENGTH_MAX` characters. */
export function truncateMessage(message: string): string {
  const line = message.replaceAll(/\s+/g, " ");
  return line.length <= MESSAGE_LENGTH_MAX ? line : `${line.slice(0, MESSAGE_LENGTH_MAX - 1)}…`;
}
