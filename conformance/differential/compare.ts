/** Compares the facts of one step on both engines, and separates intended differences from the others. */
import type { Facts } from "./facts.ts";
import { absent, applies, type Difference, type Intended } from "./rules.ts";

export interface Comparison {
  readonly unlisted: readonly Difference[];
  readonly listed: readonly Intended[];
  /** True if the command succeeded on only one engine, so that later steps cannot be compared. */
  readonly diverged: boolean;
}

/** `history` holds the commands of the scenario so far. The last one produced the facts. */
export function compare(
  history: readonly string[],
  shoal: Facts,
  dockerd: Facts,
  intended: readonly Intended[],
): Comparison {
  const exit = (facts: Facts): string => `${facts.get("exit")} ${facts.get("stderr") ?? ""}`.trim();
  // If the exit codes differ, ignore the resulting differences in output.
  const candidates: Difference[] =
    shoal.get("exit") === dockerd.get("exit")
      ? [...new Set([...shoal.keys(), ...dockerd.keys()])].map((key) => ({
          key,
          shoal: shoal.get(key) ?? absent,
          dockerd: dockerd.get(key) ?? absent,
        }))
      : [{ key: "exit", shoal: exit(shoal), dockerd: exit(dockerd) }];
  const unlisted: Difference[] = [];
  const listed: Intended[] = [];
  for (const difference of candidates) {
    if (difference.shoal === difference.dockerd) continue;
    const entry = intended.find(({ rules }) =>
      rules.some((rule) => applies(rule, difference, history)),
    );
    if (entry === undefined) unlisted.push(difference);
    else listed.push(entry);
  }
  return {
    unlisted,
    listed,
    diverged: (shoal.get("exit") === "0") !== (dockerd.get("exit") === "0"),
  };
}
