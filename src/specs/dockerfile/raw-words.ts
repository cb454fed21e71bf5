/**
 * Splits the arguments of Dockerfile instructions without expanding them. Quotes and escapes are
 * preserved.
 */
import type { Escape } from "./expand.ts";
import { InstructionError } from "./parse-error.ts";

/**
 * Splits off the flags that precede an instruction's arguments, and returns them with the remaining
 * text.
 */
export function splitFlags(
  line: string,
  escapeToken: Escape,
): { readonly flags: readonly string[]; readonly after: string } {
  const flags: string[] = [];
  let rest = line.trimStart();
  while (rest.startsWith("--")) {
    let flag = "";
    let quote = "";
    let index = 0;
    for (; index < rest.length; index++) {
      const char = rest.charAt(index);
      if (quote === "" && /\s/.test(char)) break;
      if (char === escapeToken) flag += rest.charAt(++index);
      else if (char === quote) quote = "";
      else if (quote === "" && (char === '"' || char === "'")) quote = char;
      else flag += char;
    }
    rest = rest.slice(index).trimStart();
    if (flag === "--") break;
    flags.push(flag);
  }
  return { flags, after: rest };
}

/** Splits a line at unquoted whitespace. */
export function splitQuotedWords(line: string, escapeToken: Escape): readonly string[] {
  const words: string[] = [];
  let word = "";
  let quote = "";
  const chars = [...line];
  for (let index = 0; index < chars.length; index++) {
    const char = chars[index] ?? "";
    if (char === escapeToken && quote !== "'") {
      // An escape character at the end of the line is dropped.
      if (index + 1 < chars.length) word += char + chars[++index];
    } else if (quote === "" && /\s/.test(char)) {
      if (word !== "") words.push(word);
      word = "";
    } else {
      if (char === quote) quote = "";
      else if (quote === "" && (char === '"' || char === "'")) quote = char;
      word += char;
    }
  }
  return word === "" ? words : [...words, word];
}

/**
 * Parses `a=1 b="2 3"`, or the legacy form `a rest of the line`, into alternating names and values.
 */
export function parseNameValues(
  instruction: string,
  line: string,
  escapeToken: Escape,
): readonly string[] {
  const words = splitQuotedWords(line, escapeToken);
  const [first] = words;
  if (first === undefined) return [];
  if (!first.includes("=")) {
    const [, name = "", value] = /^(\S+)\s+([\s\S]+)$/.exec(line) ?? [];
    if (value === undefined) throw new InstructionError(`${instruction} must have two arguments`);
    return [name, value];
  }
  return words.flatMap((word) => {
    const equals = word.indexOf("=");
    if (equals < 0) {
      throw new InstructionError(
        `Syntax error - can't find = in ${JSON.stringify(word)}. Must be of the form: name=value`,
      );
    }
    return [word.slice(0, equals), word.slice(equals + 1)];
  });
}
