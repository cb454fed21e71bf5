/** The limits of Go templates, and the error that reports a mistake in one. */
import { WorkBudget } from "./work-budget.ts";

/** Longest template, in characters: the largest config fits. */
export const templateLengthMax: number = 1024 * 1024;
/** Deepest nesting of blocks, `else if` branches, parentheses and pipeline stages together. */
export const templateDepthMax = 250;
/** Most steps of the templates that share a budget: words that are parsed, and actions and operands that are evaluated. */
export const templateStepsMax = 250_000;
/** Most characters that the templates of one budget produce, including the arguments of functions. */
export const templateOutputMax: number = 8 * 1024 * 1024;
/** Largest sum of the widths in one `printf` format, in characters. */
export const printfWidthMax = 65_536;

/** An error in a template. `place` is null until the position is known. */
export class Mistake extends Error {
  place: Place | null = null;
}
export interface Place {
  /** The position of the action in the template. */
  readonly offset: number;
  readonly action: string;
}

export interface TemplateBudget {
  readonly steps: WorkBudget;
  readonly output: WorkBudget;
}

/** Creates the budget for all templates of one spec, or of one task's files. `factor` scales the limits. */
export function templateBudget(factor = 1): TemplateBudget {
  const limited = (limit: number, verb: string, unit: string) => {
    const scaled = Math.round(limit * factor);
    const problem = `the templates ${verb} more than ${scaled} ${unit}`;
    return new WorkBudget(scaled, () => new Mistake(problem));
  };
  return {
    steps: limited(templateStepsMax, "take", "steps"),
    output: limited(templateOutputMax, "produce", "characters"),
  };
}
