/** Finds the problems for which a manager would refuse the services of a stack file, in any swarm. */
import { readServiceSpec } from "../../../api/convert/service-spec.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { validateLabelValues } from "../../../model/labels.ts";
import { validateServiceSpec } from "../../../model/validate.ts";
import type { ServiceSpecJson } from "../../../specs/engine-types.ts";
import type { DesiredStack } from "../files/desired-stack.ts";
import { listLabelKeys } from "../files/error-location.ts";
import { type Problem, problemsMax } from "../files/problems.ts";

export interface SpecProblem extends Problem {
  /** The message without the name of the service. */
  readonly reason: string;
}

/** `known` has the problems of the files, whose invalid values are missing in the specs. */
export function* findSpecProblems(
  stack: DesiredStack,
  known: readonly Problem[],
): Generator<SpecProblem> {
  const missingKeys = known.flatMap(({ key, isUnknownKey }) => (isUnknownKey ? [] : `${key}.`));
  for (const spec of stack.services) {
    const key = `services.${spec.Name?.slice(stack.name.length + 1)}`;
    const sources = [`${key}.`, "networks.", "volumes."];
    const isComplete = !missingKeys.some(
      (missing) => missing !== `${key}.image.` && sources.some((path) => missing.startsWith(path)),
    );
    for (const { code, message: reason } of listErrors(spec, isComplete)) {
      const label = findLabelKey(reason, spec);
      yield {
        error: failure(code, `invalid service ${spec.Name}: ${reason}`),
        key,
        reason,
        ...(label !== undefined && { lineKey: `${key}.deploy.labels.${label}` }),
      };
    }
  }
}

/** Checks each label by itself, and then a complete spec as a whole, without the invalid labels. */
function* listErrors(spec: ServiceSpecJson, isComplete: boolean): Generator<ShoalError> {
  const labels = new Map(Object.entries(spec.Labels ?? {}));
  const removed: string[] = [];
  const remove = (key: string) => labels.delete(key) && removed.push(key);
  for (const [key, text] of labels) {
    const error = findError(() => validateLabelValues("service", { [key]: text }));
    if (error === null) continue;
    remove(key);
    yield error;
  }
  while (isComplete && removed.length <= problemsMax) {
    const rest = { ...spec, Labels: Object.fromEntries(labels) };
    const error = findError(() => validateServiceSpec(readServiceSpec(rest, "service create")));
    if (error === null) return;
    // A message that names a removed label may only be a result of the removal.
    const named = listLabelKeys(error.message);
    if (!removed.some((key) => named.includes(key))) yield error;
    const key = findLabelKey(error.message, rest);
    if (key === undefined) return;
    remove(key);
  }
}

/** Returns the first label of the spec that a message names. */
function findLabelKey(message: string, { Labels }: ServiceSpecJson): string | undefined {
  return listLabelKeys(message).find((key) => Labels?.[key] !== undefined);
}

function findError(check: () => void): ShoalError | null {
  try {
    check();
    return null;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return error;
  }
}
