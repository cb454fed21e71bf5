/** Rules that describe a difference between the engines, and the check whether one applies. */

export interface Difference {
  readonly key: string;
  readonly shoal: string;
  readonly dockerd: string;
}

/** The value of a key that one engine does not report. */
export const absent = "<absent>";

/** A string must be equal to the value. A pattern must match it. */
type Match = string | RegExp;

/** A rule applies if all of its conditions hold. */
export interface Rule {
  readonly key: Match;
  readonly shoal?: Match;
  readonly dockerd?: Match;
  /** The values must be equal after the matches of this pattern have been removed from both. */
  readonly equalWithout?: RegExp;
  /** Must match the command that showed the difference. */
  readonly command?: RegExp;
  /** Must match the commands of the scenario so far, one per line. */
  readonly history?: RegExp;
  readonly unless?: (found: Difference, history: string) => boolean;
}

/** A difference that is accepted, with the rules that recognize it. */
export interface Intended {
  readonly difference: string;
  readonly reason: string;
  readonly rules: readonly Rule[];
}

function matches(match: Match | undefined, value: string): boolean {
  return match === undefined || (typeof match === "string" ? match === value : match.test(value));
}

export function applies(rule: Rule, found: Difference, commands: readonly string[]): boolean {
  const { equalWithout } = rule;
  const history = commands.join("\n");
  return (
    matches(rule.key, found.key) &&
    matches(rule.shoal, found.shoal) &&
    matches(rule.dockerd, found.dockerd) &&
    matches(rule.command, commands.at(-1) ?? "") &&
    matches(rule.history, history) &&
    (equalWithout === undefined ||
      found.shoal.replace(equalWithout, "") === found.dockerd.replace(equalWithout, "")) &&
    rule.unless?.(found, history) !== true
  );
}
