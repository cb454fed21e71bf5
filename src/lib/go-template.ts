/**
 * The subset of Go's text/template that is used with Docker: fields, pipelines, variables, if,
 * range, with, and `{{-` trimming.
 *
 * A template is parsed once and then run with values. Its dialect defines field access and the
 * available functions.
 */
import { abbreviate } from "./abbreviate.ts";
import { type ActionLocation, type TemplateBudget, TemplateError } from "./go-template-limits.ts";
import { type Expression, type Node, parseTemplate, withLocation } from "./go-template-parser.ts";
import { formatGoValue, isTrue, rangeEntries } from "./go-values.ts";

export type Template = (value: unknown) => string;
export type TemplateFunction = (...args: readonly unknown[]) => unknown;

/** A field that takes arguments. `getField` may return one in a dialect that has methods. */
export class TemplateMethod {
  readonly argumentCount: number;
  readonly call: TemplateFunction;
  constructor(argumentCount: number, call: TemplateFunction) {
    this.argumentCount = argumentCount;
    this.call = call;
  }
}

export interface Dialect {
  /** The template's name in messages: `template: NAME:1:2: …`. */
  readonly name: string;
  readonly functions: Readonly<Record<string, TemplateFunction>>;
  /**
   * Returns the field or key `name` of a value. Throws a TemplateError if the value cannot have
   * that field.
   */
  readonly getField: (value: unknown, name: string) => unknown;
  readonly hasMethods?: boolean;
  /** Returns the output of an action. The default is Go's format `%v`. */
  readonly print?: (value: unknown) => string;
  /** Creates the error that the user gets for a template that cannot be parsed or run. */
  readonly createError: (text: string) => Error;
  /** The budget that is charged for parsing and for every run. */
  readonly budget: TemplateBudget;
}

interface Scope {
  readonly dialect: Dialect;
  readonly dot: unknown;
  readonly variables: Map<string, unknown>;
}

/**
 * Maximum number of arguments in one function call. It is limited because arguments are passed on
 * the stack.
 */
const argumentsMax = 10_000;

/** Parses a template. Parsing and running both throw the error that `createError` returns. */
export function compileTemplate(text: string, dialect: Dialect): Template {
  const { name, createError, functions, hasMethods = false, budget } = dialect;
  const nodes = mapTemplateErrors(
    () => parseTemplate(text, { functions, hasMethods, steps: budget.steps }),
    ({ message, place: location }) =>
      createError(`template: ${name}:${lineAndColumn(text, location).line}: ${message}`),
  );
  return (value) =>
    mapTemplateErrors(
      () => run(nodes, { dialect, dot: value, variables: new Map([["$", value]]) }),
      ({ message, place: location }) => {
        if (location === null) return createError(`template: ${name}: ${message}`);
        const { line, column } = lineAndColumn(text, location);
        const action = abbreviate(location.action);
        return createError(
          `template: ${name}:${line}:${column}: executing "${name}" at <${action}>: ${message}`,
        );
      },
    );
}

function mapTemplateErrors<T>(work: () => T, createError: (error: TemplateError) => Error): T {
  try {
    return work();
  } catch (error) {
    throw error instanceof TemplateError ? createError(error) : error;
  }
}

function lineAndColumn(
  text: string,
  location: ActionLocation | null,
): { line: number; column: number } {
  const lines = text.slice(0, location?.offset ?? 0).split("\n");
  return { line: lines.length, column: lines.at(-1)?.length ?? 0 };
}

function run(nodes: readonly Node[], scope: Scope): string {
  let text = "";
  for (const node of nodes) text += runNode(node, scope);
  return text;
}

function runNode(node: Node, scope: Scope): string {
  const { budget } = scope.dialect;
  if (node.kind === "text") return chargeBudget(node.text, budget);
  const result = withLocation(node.place, () => evaluate(node.expression, scope));
  if (node.kind === "set") {
    scope.variables.set(node.name, result);
    return "";
  }
  chargeBudget(result, budget);
  switch (node.kind) {
    case "print":
      return (scope.dialect.print ?? formatGoValue)(result);
    case "if":
      return run(isTrue(result) ? node.body : node.elseBody, scope);
    case "with":
      return isTrue(result) ? run(node.body, { ...scope, dot: result }) : run(node.elseBody, scope);
    case "range": {
      const entries = rangeEntries(result);
      if (entries.length === 0) return run(node.elseBody, scope);
      const [first, second] = node.names;
      let text = "";
      for (const [key, value] of entries) {
        budget.steps.spend(scope.variables.size);
        const variables = new Map(scope.variables);
        if (first !== undefined) variables.set(first, second === undefined ? value : key);
        if (second !== undefined) variables.set(second, value);
        text += run(node.body, { ...scope, dot: value, variables });
      }
      return text;
    }
    default:
      return node satisfies never;
  }
}

function evaluate(expression: Expression, scope: Scope): unknown {
  const { budget, getField, functions } = scope.dialect;
  budget.steps.spend(expression.kind === "field" ? Math.max(1, expression.path.length) : 1);
  switch (expression.kind) {
    case "value":
      return expression.value;
    case "variable":
      if (!scope.variables.has(expression.name))
        throw new TemplateError(`undefined variable ${JSON.stringify(expression.name)}`);
      return scope.variables.get(expression.name);
    case "field": {
      let value = expression.from === null ? scope.dot : evaluate(expression.from, scope);
      for (const name of expression.path) value = getField(value, name);
      if (expression.args === undefined && !(value instanceof TemplateMethod)) return value;
      return callMethod(value, expression.path.at(-1) ?? ".", expression.args ?? [], scope);
    }
    case "call": {
      const { name } = expression;
      const call = functions[name];
      if (call === undefined) throw new TemplateError(`function "${name}" not defined`);
      if (expression.args.length > argumentsMax) {
        throw new TemplateError(`${name} has more than ${argumentsMax} arguments`);
      }
      const args = expression.args.map((arg) => evaluate(arg, scope));
      // `index` reads one entry of its map, so the size of the map does not count.
      for (const arg of name === "index" ? args.slice(1) : args) chargeBudget(arg, budget);
      try {
        const result = call(...args);
        return typeof result === "string" ? chargeBudget(result, budget) : result;
      } catch (error) {
        if (!(error instanceof TemplateError)) throw error;
        throw new TemplateError(`error calling ${name}: ${error.message}`);
      }
    }
    default:
      return expression satisfies never;
  }
}

function callMethod(
  method: unknown,
  name: string,
  args: readonly Expression[],
  scope: Scope,
): unknown {
  if (!(method instanceof TemplateMethod)) {
    throw new TemplateError(`${name} is not a method but has arguments`);
  }
  if (args.length !== method.argumentCount) {
    throw new TemplateError(
      `wrong number of args for ${name}: want ${method.argumentCount} got ${args.length}`,
    );
  }
  return method.call(
    ...args.map((arg) => chargeBudget(evaluate(arg, scope), scope.dialect.budget)),
  );
}

/**
 * Charges the budget for the cost of printing, sorting or comparing a value, and returns the value.
 */
function chargeBudget<T>(value: T, budget: TemplateBudget): T {
  if (typeof value === "string") budget.output.spend(value.length);
  else if (typeof value === "object" && value !== null) {
    for (const [key, inner] of value instanceof Map ? value : Object.entries(value)) {
      budget.steps.spend(1);
      chargeBudget(key, budget);
      chargeBudget(inner, budget);
    }
  }
  return value;
}
