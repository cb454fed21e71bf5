/** Formats a broken promise for the person who must find its cause, and the summary of a run. */
import { type EpisodeResult, formatSteps } from "./episode.ts";
import { promises } from "./promises.ts";
import { verbs } from "./verbs/all.ts";

/** `command` is the beginning of the command line that replays an episode. */
export function describeFailure(
  { seed, steps, broken, transcript }: EpisodeResult,
  command: string,
): string {
  if (broken === null) return "";
  return [
    `BROKEN: ${broken.promise === null ? "An invariant of the simulator." : promises[broken.promise]}`,
    broken.message,
    "",
    `Replay its ${steps.length} steps with:`,
    `  ${command} --seed ${seed} --steps ${formatSteps(steps) || "''"}`,
    "",
    '# The script. "as USER NODE COMMAND" sends a command to that node as that user.',
    ...transcript,
  ].join("\n");
}

/** Sums up the episodes of a run. */
export class Tally {
  readonly #counts = { episodes: 0, commands: 0, rows: 0, requests: 0 };
  readonly #usedVerbs = new Set<string>();
  /** The seeds in which each fault occurred, by its summary. */
  readonly #failures = new Map<string, Set<number>>();

  get isClean(): boolean {
    return this.#failures.size === 0;
  }

  addEpisode({ counts, steps }: EpisodeResult): void {
    this.#counts.episodes += 1;
    for (const name of ["commands", "rows", "requests"] as const)
      this.#counts[name] += counts[name];
    for (const { verb } of steps) this.#usedVerbs.add(verb);
  }

  /** Returns true for the first failure of its kind. */
  addFailure({ seed, broken }: EpisodeResult): boolean {
    const summary = broken?.summary ?? "";
    const earlier = this.#failures.get(summary);
    this.#failures.set(summary, (earlier ?? new Set()).add(seed));
    return earlier === undefined;
  }

  describe(isSimulated: boolean, hasOnlyEdits: boolean): string {
    const { episodes, commands, rows, requests } = this.#counts;
    const unused = verbs
      .filter(({ theme }) => !hasOnlyEdits || theme === "edits")
      .filter(
        ({ name, needsRealNodes }) =>
          !this.#usedVerbs.has(name) && !(needsRealNodes && isSimulated),
      )
      .map(({ name }) => name);
    return [
      `${episodes} episodes, ${commands} commands, ${rows} acknowledged rows, ${requests} requests during planned work`,
      ...(unused.length > 0 ? [`Verbs that did not occur: ${unused.join(", ")}`] : []),
      ...[...this.#failures].map(
        ([summary, seeds]) => `BROKEN: ${summary} (seeds ${[...seeds].join(" ")})`,
      ),
      ...(this.isClean ? ["No promise was broken."] : []),
    ].join("\n");
  }
}
