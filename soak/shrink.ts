/** Shortens the steps of a failed episode to a list that still breaks the promise in the same way. */
import type { Step } from "./episode.ts";

/**
 * Leaves out halves, then quarters and so on, down to single steps. `replay` returns the same
 * failure, or null if it did not occur.
 * The search ends early when `mayContinue` returns false.
 */
export async function shrink<Failure extends { readonly steps: readonly Step[] }>(
  failed: Failure,
  replay: (steps: readonly Step[]) => Promise<Failure | null>,
  mayContinue: () => boolean,
): Promise<Failure> {
  let shortest = failed;
  const tryWithout = async (isLeftOut: (step: Step, index: number) => boolean) => {
    const steps = shortest.steps.filter((step, index) => !isLeftOut(step, index));
    if (steps.length === shortest.steps.length || !mayContinue()) return;
    const result = await replay(steps);
    shortest = result ?? shortest;
  };
  // The other stacks rarely matter.
  const stack = failed.steps.at(-1)?.stack;
  await tryWithout((step) => step.stack !== stack);
  for (let size = Math.ceil(shortest.steps.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (
      let end = shortest.steps.length;
      end > 0;
      end = Math.min(end - size, shortest.steps.length)
    ) {
      await tryWithout((_, index) => index >= end - size && index < end);
    }
  }
  return shortest;
}
