/** Reduces a failing scenario to the fewest steps, options and probe sections that still show the difference. */
import type { Scenario, Step } from "./scenario.ts";

/**
 * Removes chunks of items, from half of the list down to single items, as long as `fails` still
 * returns true.
 */
async function reduce<T>(
  items: readonly T[],
  fails: (candidate: readonly T[]) => Promise<boolean>,
): Promise<readonly T[]> {
  let kept = items;
  for (
    let size = Math.ceil(kept.length / 2);
    size > 0;
    size = size === 1 ? 0 : Math.ceil(size / 2)
  ) {
    for (let end = kept.length; end > 0; end -= size) {
      const candidate = kept.toSpliced(Math.max(0, end - size), Math.min(size, end));
      if (await fails(candidate)) kept = candidate;
    }
  }
  return kept;
}

/** The last step of `scenario` shows the difference in `key`. `fails` returns whether a candidate's last step still does. */
export async function shrink(
  scenario: Scenario,
  key: string,
  fails: (candidate: Scenario) => Promise<boolean>,
): Promise<Scenario> {
  const failsWith = (steps: readonly Step[]): Promise<boolean> => fails({ ...scenario, steps });
  const last = scenario.steps.at(-1);
  if (last === undefined) return scenario;
  const section = last.sections.find((name) => key.startsWith(`${name} `)) ?? last.sections[0];
  const narrowed = { ...last, sections: section === undefined ? [] : [section] };
  const before = scenario.steps.slice(0, -1);
  const final =
    last.sections.length > 1 && (await failsWith([...before, narrowed])) ? narrowed : last;
  const withoutSteps = async (steps: readonly Step[]): Promise<readonly Step[]> => {
    const end = steps.slice(-1);
    return [...(await reduce(steps.slice(0, -1), (kept) => failsWith([...kept, ...end]))), ...end];
  };
  let steps = await withoutSteps([...before, final]);
  for (const [index, current] of steps.entries()) {
    const replaced = (options: readonly string[]): Step[] =>
      steps.with(index, { ...current, options });
    steps = replaced(await reduce(current.options, (options) => failsWith(replaced(options))));
  }
  // A step that only prepared a removed option is no longer needed.
  return { ...scenario, steps: await withoutSteps(steps) };
}
