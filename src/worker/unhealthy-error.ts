/** Words the error of a task that was stopped because its health check failed. */

import { stripVTControlCharacters } from "node:util";
import type { Container } from "../model/container.ts";
import { isHealthProbe } from "../model/probes.ts";

/** @limit Services and the swarm: Output of a failed health check in the error of its task, in characters. */
const outputLengthMax = 500;

/** The text begins with Docker's, which clients look for. */
export function describeUnhealthy({
  health,
  healthcheck,
}: Pick<Container, "health" | "healthcheck">): string {
  const error = "task: unhealthy container";
  const result = health?.results.findLast(({ exitCode }) => exitCode !== 0);
  if (result === undefined) return error;
  const output = toLine(result.output);
  // A negative code means that the check has timed out or could not start, and the output says which.
  if (isHealthProbe(healthcheck?.test ?? []) || result.exitCode < 0) {
    return output === "" ? error : `${error}: ${output}`;
  }
  const exit = `${error}: the health check exited with code ${result.exitCode}`;
  return output === "" ? `${exit} and printed nothing` : `${exit}: ${output}`;
}

/** Keeps the end, because a program prints its error last. */
function toLine(output: string): string {
  const line = stripVTControlCharacters(output)
    .replace(/[\s\p{Cc}]+/gu, " ")
    .trim();
  return line.length > outputLengthMax ? `...${line.slice(-outputLengthMax).toWellFormed()}` : line;
}
