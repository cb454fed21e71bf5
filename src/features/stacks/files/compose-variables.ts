/** Interpolation and env files by the rules of Docker Compose, which extend those of the Docker CLI. */

import { failure } from "../../../lib/errors.ts";
import { MissingVariable } from "./problems.ts";
import { type Environment, getVariable, substitute } from "./substitute.ts";

/** The maximum depth of variables within the defaults of other variables. */
const nestingMax = 32;
/** The maximum length of an interpolated value, because env files can double it on each line. */
const valueLengthMax = 1024 * 1024;
const escapes: Readonly<Record<string, string>> = {
  n: "\n",
  r: "\r",
  t: "\t",
  $: "$$",
  '"': '"',
  "\\": "\\",
};

/** Like `substitute`, with nested defaults, `${NAME:+text}` and `${NAME+text}`. Throws `invalid`. */
export function substituteCompose(
  text: string,
  environment: Environment,
  path: string,
  warn: (message: string) => void,
  noteVariable?: (name: string, isSet: boolean) => void,
): string {
  const formatError = (problem: string) =>
    failure("invalid", `invalid interpolation format for ${path}: ${problem}`);
  const readVariable = (name: string): string => {
    const value = getVariable(environment, name);
    // A pipeline passes a secret that does not exist as an empty value.
    noteVariable?.(name, Boolean(value));
    if (environment !== null && value === undefined) {
      warn(`The ${JSON.stringify(name)} variable is not set. Defaulting to a blank string.`);
    }
    return substitute(`$\{${name}}`, environment, path, warn);
  };
  const evaluate = (expression: string, depth: number): string => {
    const match = /^([_a-z]\w*)(?:(:?)([-+?])(.*))?$/is.exec(expression);
    if (match === null)
      throw formatError(`${JSON.stringify(text)}; you may need to escape any $ with another $`);
    const [, name = "", colon, operator, operand = ""] = match;
    if (operator === undefined) return readVariable(name);
    const value = getVariable(environment, name);
    const isSet = value !== undefined && !(colon === ":" && value === "");
    if (operator === "+") return isSet ? expand(operand, depth + 1) : "";
    if (isSet) return value;
    if (operator === "-") return expand(operand, depth + 1);
    const problem = `required variable ${name} is missing a value: ${expand(operand, depth + 1)}`;
    throw new MissingVariable(formatError(problem).message, name);
  };
  const expand = (source: string, depth: number): string => {
    if (depth > nestingMax)
      throw formatError(`variables are nested more than ${nestingMax} levels deep`);
    const pattern = /\$(?:(\$)|([_a-z]\w*)|\{)/gi;
    let [result, position] = ["", 0];
    for (let match = pattern.exec(source); match !== null; match = pattern.exec(source)) {
      result += source.slice(position, match.index);
      if (match[1] !== undefined) result += "$";
      else if (match[2] !== undefined) result += readVariable(match[2]);
      else {
        const end = findClosingBrace(source, pattern.lastIndex);
        result += evaluate(end < 0 ? "" : source.slice(pattern.lastIndex, end), depth);
        pattern.lastIndex = end + 1;
      }
      position = pattern.lastIndex;
      if (result.length > valueLengthMax)
        throw formatError(`the value exceeds ${valueLengthMax} characters`);
    }
    return result + source.slice(position);
  };
  return expand(text, 0);
}

function findClosingBrace(text: string, start: number): number {
  let depth = 1;
  for (let index = start; index < text.length; index += 1) {
    if (text[index] === "{") depth += 1;
    if (text[index] === "}" && --depth === 0) return index;
  }
  return -1;
}

/**
 * Parses an env file with quotes, comments, `export` and variables. A variable is looked up in
 * `environment` first, and then in the earlier lines.
 */
export function parseDotenv(
  content: string,
  file: string,
  environment: Environment,
  warn: (message: string) => void,
): Record<string, string> {
  const text = content.replace(/^\ufeff/, "").replaceAll("\r\n", "\n");
  const values = new Map<string, string>();
  const scope: Record<string, string | undefined> = Object.assign(Object.create(null), environment);
  const statement =
    /(?:#.*|(?:export[ \t]+)?([\w.[\]-]+)[ \t]*(?:[=:][ \t]*(?:"((?:[^"\\]|\\[\s\S])*)"|'((?:[^'\\]|\\[\s\S])*)'|(?!["' \t])(.*)))?[ \t]*(?:#.*)?)?(?:\n|$)/y;
  let line = 1;
  for (let position = 0; position < text.length; position = statement.lastIndex) {
    while (text[position] === " " || text[position] === "\t") position += 1;
    statement.lastIndex = position;
    const match = statement.exec(text);
    const location = `${file}:${line}`;
    if (match === null) {
      throw failure(
        "invalid",
        `${location}: expected NAME=VALUE, with a closing quote if the value is quoted`,
      );
    }
    line += match[0].split("\n").length - 1;
    const [, name, doubleQuoted, singleQuoted, unquoted] = match;
    if (name === undefined) continue;
    const template =
      doubleQuoted?.replace(
        /\\(.)/g,
        (sequence, character: string) => escapes[character] ?? sequence,
      ) ?? unquoted?.split(" #", 1)[0]?.trimEnd();
    const value =
      template === undefined
        ? (singleQuoted?.replaceAll("\\'", "'") ?? getVariable(environment, name))
        : substituteCompose(template, scope, `${name} in ${location}`, warn);
    if (value === undefined) continue;
    values.set(name, value);
    if (getVariable(environment, name) === undefined) scope[name] = value;
  }
  return Object.fromEntries(values);
}

/** Parses an env file with `format: raw`, in which quotes and `$` are ordinary characters. */
export function parseRawEnv(content: string, environment: Environment): Record<string, string> {
  const entries = content.split(/\r?\n/).flatMap((line) => {
    const [name = "", value = getVariable(environment, name)] = line.trimStart().split(/=(.*)/s);
    return name === "" || name.startsWith("#") || value === undefined ? [] : [[name, value]];
  });
  return Object.fromEntries(entries);
}
