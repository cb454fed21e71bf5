/** Interpolation in stack files: `$NAME` and `${NAME}`, with `:-`, `-`, `:?` and `?`. `$$` is a dollar sign. */

import { failure } from "../../../lib/errors.ts";
import { MissingVariable } from "./problems.ts";

/**
 * The variables for interpolation. Null means that there is no environment, so every variable needs
 * a default in the file.
 */
export type Environment = Readonly<Record<string, string | undefined>> | null;

const expression = "[_a-z][_a-z0-9]*(?::?[-?][^}]*)?";
const variablePattern = new RegExp(`\\$(?:(\\$)|(${expression})|\\{(${expression})\\}|)`, "gi");

/** Returns the text with its variables replaced. `path` names the value in messages. Throws `invalid`. */
export function substitute(
  text: string,
  environment: Environment,
  path: string,
  warn: (message: string) => void,
): string {
  const interpolationError = (problem: string) =>
    failure(
      "invalid",
      `invalid interpolation format for ${path}: ${JSON.stringify(problem)}; you may need to escape any $ with another $`,
    );
  return text.replace(variablePattern, (match, dollar?: string, bare?: string, braced?: string) => {
    if (dollar !== undefined) return "$";
    const [, name, colon, operator, operand = ""] =
      /^(\w+)(:?)([-?]?)(.*)$/s.exec(bare ?? braced ?? "") ?? [];
    if (name === undefined) throw interpolationError(text);
    if (bare !== undefined && operator !== "") {
      warn(
        `${path}: ${match} is read as \${${bare}}; write \${${name}} to append text to the variable`,
      );
    }
    const value = getVariable(environment, name);
    if (value !== undefined && !(colon === ":" && value === "")) return value;
    if (operator === "-") return operand;
    if (operator === "?") {
      const problem = `required variable ${name} is missing a value: ${operand}`;
      throw new MissingVariable(`invalid interpolation format for ${path}: "${problem}"`, name);
    }
    if (environment === null) {
      throw failure(
        "invalid",
        `${path}: $${name} has no value, because environment variables are not available here; use a literal value or a default`,
      );
    }
    return "";
  });
}

/** Returns the value of a variable, or undefined if it is not set. */
export function getVariable(environment: Environment, name: string): string | undefined {
  return environment !== null && Object.hasOwn(environment, name) ? environment[name] : undefined;
}
