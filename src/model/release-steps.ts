/** The release steps of a service, which are Compose's `pre_start`. The label stores them as JSON. */

import type { LabelParser } from "./label-parsers.ts";
import { referencePattern } from "./label-parsers.ts";

/** @limit Stacks and revisions: Release steps of a service. */
export const releaseStepsMax = 20;

/** The keys are Compose's. A step has the service's value for each key that it does not set. */
export interface ReleaseStep {
  readonly command?: readonly string[];
  readonly image?: string;
  readonly user?: string;
  readonly working_dir?: string;
  /** Variables as `NAME=value`, which add to those of the service. */
  readonly environment?: readonly string[];
}

const isText = (value: unknown) => typeof value === "string" && value !== "";
const isList = (value: unknown) =>
  Array.isArray(value) && value.every((item) => typeof item === "string");
const isImage = (value: unknown) => typeof value === "string" && referencePattern.test(value);
const isVariableList = (value: unknown) =>
  Array.isArray(value) && value.every((item) => typeof item === "string" && item.indexOf("=") > 0);
const expectedValues: ReadonlyMap<string, readonly [(value: unknown) => boolean, string]> = new Map(
  [
    ["command", [isList, "a list of strings"]],
    ["image", [isImage, "the name of an image"]],
    ["user", [isText, "a string"]],
    ["working_dir", [isText, "a string"]],
    ["environment", [isVariableList, 'a list of strings such as "NAME=value"']],
  ],
);

export const releaseSteps: LabelParser<readonly ReleaseStep[]> = {
  expected: 'a JSON list of steps, such as [{"command":["./migrate"]}]',
  parse(text) {
    const steps = readSteps(text);
    return typeof steps === "string" ? undefined : steps;
  },
  explain(text) {
    const steps = readSteps(text);
    return typeof steps === "string" ? steps : undefined;
  },
};

/** Returns the text of the label. The order of the keys is fixed, so equal steps give equal text. */
export function formatReleaseSteps(steps: readonly ReleaseStep[]): string {
  return JSON.stringify(steps, [...expectedValues.keys()]);
}

/** Returns the steps, or a clause that says why they are invalid. */
function readSteps(text: string): readonly ReleaseStep[] | string {
  let steps: unknown;
  try {
    steps = JSON.parse(text);
  } catch {
    return "it is not valid JSON";
  }
  if (!Array.isArray(steps)) return "it is not a list";
  if (steps.length > releaseStepsMax) {
    return `it has ${steps.length} steps, and the limit is ${releaseStepsMax}`;
  }
  for (const [index, step] of steps.entries()) {
    const problem = findStepProblem(step);
    if (problem !== null) return `step ${index + 1} ${problem}`;
  }
  return steps;
}

function findStepProblem(step: unknown): string | null {
  if (typeof step !== "object" || step === null || Array.isArray(step)) return "is not an object";
  for (const [key, value] of Object.entries(step)) {
    const [isValid, expected] = expectedValues.get(key) ?? [];
    if (isValid === undefined) {
      return `has a key other than ${[...expectedValues.keys()].join(", ")}`;
    }
    if (!isValid(value)) return `needs ${expected} for ${key}`;
  }
  const { command = [], image } = step as ReleaseStep;
  return command.length === 0 && image === undefined ? "has neither a command nor an image" : null;
}
