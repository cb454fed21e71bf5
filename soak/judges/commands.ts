/** Judges single commands of verbs that run only on a healthy swarm. */
import { type Operator, type RunOptions, StepSkipped } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";

/** Returns the output of a valid command. It ends the step if the command fails for an acceptable reason. */
export async function outputOf(
  operator: Operator,
  user: string,
  line: string,
  options: RunOptions = {},
): Promise<string> {
  const outcome = await operator.must(user, line, options);
  if (outcome === null) throw new StepSkipped();
  return outcome.out.trim();
}

/** Breaks the promise that a command has done what it said, unless the condition holds. */
export function confirm(condition: boolean, summary: string, details = ""): void {
  if (!condition) throw new BrokenPromise("exit-code", summary, details);
}
