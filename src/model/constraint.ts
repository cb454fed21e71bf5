/**
 * Parses placement constraints (swarmkit manager/constraint/constraint.go). scheduler/constraint.ts
 * evaluates them.
 */
import { failure } from "../lib/errors.ts";

export interface Constraint {
  readonly key: string;
  readonly operator: "==" | "!=";
  readonly value: string;
}

/** The operators, in the order in which the parser searches for them. */
const operators = ["==", "!="] as const;
const keyPattern = /^[a-z_][a-z0-9\-_.]+$/i;
const valuePattern = /^[a-z0-9:\-_\t\n\f\r .*()?+[\]\\^$|/]+$/i;

/**
 * Parses `key==value` and `key!=value` expressions. Glob and regular expression characters are
 * literal. An unknown key is accepted, but matches no node. Throws ShoalError("invalid") with
 * swarmkit's message for the first malformed expression.
 */
export function parseConstraints(expressions: readonly string[]): readonly Constraint[] {
  return expressions.map(parseConstraint);
}

/** Formats a constraint as `key==value` or `key!=value`. */
export function formatConstraint(constraint: Constraint): string {
  return constraint.key + constraint.operator + constraint.value;
}

function parseConstraint(expression: string): Constraint {
  const operator = operators.find((candidate) => expression.includes(candidate));
  if (operator === undefined) {
    throw failure(
      "invalid",
      `constraint expected one operator from ${operators.join(", ")}, but "${expression}" has none`,
    );
  }
  const at = expression.indexOf(operator);
  const key = expression.slice(0, at).trim();
  const value = expression.slice(at + operator.length).trim();
  if (!keyPattern.test(key)) {
    throw failure("invalid", `key '${key}' is invalid in constraint "${expression}"`);
  }
  if (!valuePattern.test(value)) {
    throw failure("invalid", `value '${value}' is invalid in constraint "${expression}"`);
  }
  return { key, operator, value };
}
