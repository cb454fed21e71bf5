/** Names the simulators, and says how to repeat one run of them. */

import { allThemes } from "../../soak/edits.ts";
import type { Step } from "../../soak/episode.ts";
import { scenarios } from "../scenarios/all.ts";
import { formatSimCommand, type Reduction } from "./reduction.ts";

/** The simulators by group. A search gives each group the same time. */
export const groups: Readonly<Record<string, readonly string[]>> = {
  raft: ["raft"],
  scenarios: scenarios.map(({ name }) => name),
  soak: ["soak"],
  themes: [...allThemes, "disasters"].map((theme) => `soak-${theme}`),
  predictions: ["predictions"],
};

export const isSoak = (simulator: string): boolean =>
  simulator === "soak" || groups["themes"]?.includes(simulator) === true;

/** One run of a simulator. */
export interface Case extends Reduction {
  readonly simulator: string;
  readonly seed: number;
  /** The steps of the soak, as `--steps` takes them. Without them, the seed draws its own. */
  readonly steps?: string;
}

export interface Failure {
  /** The run that has failed. */
  readonly case: Case;
  /** The same words for every occurrence of one fault. */
  readonly summary: string;
  readonly details: string;
  /** What the run consisted of, if it can be shrunk. */
  readonly parts?:
    | { readonly steps: readonly Step[] }
    | { readonly faults: readonly string[]; readonly faultMs: number };
}

/** Keeps the groups and the simulators with these names, or all if there are no names. */
export function selectGroups(names: readonly string[]): readonly (readonly string[])[] {
  const known = Object.entries(groups).flat(2);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Error(`there is no simulator "${unknown}"; script/search --help lists them`);
  return Object.entries(groups)
    .map(([group, members]) =>
      members.filter((one) => names.length === 0 || names.includes(group) || names.includes(one)),
    )
    .filter((members) => members.length > 0);
}

export function formatCommand(one: Case): string {
  const { simulator, seed, steps } = one;
  if (simulator === "predictions")
    return `PREDICTION_SEEDS=${seed}-${seed} npx vitest run --project sim sim/predictions`;
  if (!isSoak(simulator)) return formatSimCommand(simulator, seed, one);
  const theme = simulator.slice("soak-".length);
  return [
    "script/soak --simulator",
    ...(theme === "" ? [] : [theme === "disasters" ? "--disasters" : `--focus ${theme}`]),
    `--seed ${seed}`,
    steps === undefined ? "--seeds 1" : `--steps ${steps || "''"}`,
  ].join(" ");
}

/** Says how to replay a finding and how to keep it. `original` is the run before shrinking. */
export function describeFinding(failure: Failure, original: Case): string {
  const { simulator, seed, steps } = failure.case;
  // Steps keep their meaning when the generator changes. Faults that a seed no longer draws do not.
  const entry = Object.entries({ simulator, seed, steps, fault: failure.summary })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}: ${JSON.stringify(value)}`);
  const commands = new Set([failure.case, original].map(formatCommand));
  return [
    `${simulator}, seed ${seed}: ${failure.summary}`,
    ...[...commands].map((line, at) => `${at === 0 ? "Replay it" : "Before shrinking"}: ${line}`),
    "With the fix, add this entry to sim/search/known-seeds.ts, reword its fault and format the file:",
    `  { ${entry.join(", ")} },`,
  ].join("\n");
}
