/** Limits for Go templates, and the error type for invalid templates. */
import { WorkBudget } from "./work-budget.ts";

/**
 * @limit Templates: Length of a template, in characters.
 *
 * It is large enough for the largest config.
 */
export const templateLengthMax: number = 1024 * 1024;
/**
 * @limit Templates: Nesting of a template, in levels. Blocks, `else if` branches, parentheses and
 * pipeline stages count together.
 */
export const templateDepthMax = 250;
/**
 * @limit Templates: Template steps. For all templates of a spec, or all files of a task. A simple
 * action takes four steps.
 *
 * Maximum number of steps for all templates that share a budget. Parsing a word or evaluating an
 * action or operand is one step.
 */
export const templateStepsMax = 250_000;
/**
 * @limit Templates: Template output, in characters. Shared like the template steps. Arguments and
 * results of functions count.
 */
export const templateOutputMax: number = 8 * 1024 * 1024;
/** @limit Templates: Widths in one `printf`, in characters. */
export const printfWidthMax = 65_536;

/** An error in a template. `location` is null until the error's location is known. */
export class TemplateError extends Error {
  place: ActionLocation | null = null;
}
export interface ActionLocation {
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
  const createBudget = (limit: number, verb: string, unit: string) => {
    const scaled = Math.round(limit * factor);
    const problem = `the templates ${verb} more than ${scaled} ${unit}`;
    return new WorkBudget(scaled, () => new TemplateError(problem));
  };
  return {
    steps: createBudget(templateStepsMax, "take", "steps"),
    output: createBudget(templateOutputMax, "produce", "characters"),
  };
}
