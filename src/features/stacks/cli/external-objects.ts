/** Says how to provide the external networks, secrets and configs that a stack lacks. */

import { type Advice, command, joinAdvice, say, withCode } from "../../../lib/advice.ts";
import type { ExternalProblem } from "../files/deploy/deploy-plan.ts";
import { adviseCreation } from "../model/external-objects.ts";

/** Returns one line for each problem. It begins with the message of the Docker CLI. */
export function describeExternalProblems(
  stack: string,
  problems: readonly ExternalProblem[],
): Advice {
  const lines = problems.map(({ kind, name, isLocal, message }) => {
    // Without the label, the stack's deployers could neither create nor see the object.
    const creation = adviseCreation(kind, name, name.startsWith(`${stack}_`) ? stack : undefined);
    return isLocal
      ? say`${message}; if no container needs it, replace it with ${command("network rm", name)} and ${creation}`
      : say`${message}; create it with ${creation}`;
  });
  return withCode("missing-external-object", joinAdvice(lines, "\n"));
}
