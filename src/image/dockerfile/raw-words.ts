/** Arguments of a Dockerfile's instructions, split but not yet expanded: quotes and escapes stay. */
import type { Escape } from "./expand.ts";
import { Refusal } from "./parse-error.ts";

/** The flags before an instruction's arguments, and the text behind them. */
export function builderFlags(line: string): {
  readonly flags: readonly string[];
  readonly after: string;
} {
  const flags: string[] = [];
  let rest = line.trimStart();
  while (rest.startsWith("--")) {
    const word =
      /^(?:\\[\s\S]|"(?:\\[\s\S]|[^"\\])*"?|'(?:\\[\s\S]|[^'\\])*'?|[^\s"'\\]|\\$)+/.exec(
        rest,
      )?.[0] ?? rest;
    rest = rest.slice(word.length).trimStart();
    const flag = word.replaceAll(/\\([\s\S])|["']|\\$/g, "$1");
    if (flag === "--") break;
    flags.push(flag);
  }
  return { flags, after: rest };
}

/** Words between blanks that nothing quotes. */
export function quotedWords(line: string, escapeToken: Escape): readonly string[] {
  const words: string[] = [];
  let word = "";
  let quote = "";
  const chars = [...line];
  for (let at = 0; at < chars.length; at++) {
    const char = chars[at] ?? "";
    if (char === escapeToken && quote !== "'") {
      // One at the end of the line stands for nothing.
      if (at + 1 < chars.length) word += char + chars[++at];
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

/** Names and values in turn, of `a=1 b="2 3"` or of the old form `a rest of the line`. */
export function nameValues(
  instruction: string,
  line: string,
  escapeToken: Escape,
): readonly string[] {
  const words = quotedWords(line, escapeToken);
  const [first] = words;
  if (first === undefined) return [];
  if (!first.includes("=")) {
    const [, name = "", value] = /^(\S+)\s+([\s\S]+)$/.exec(line) ?? [];
    if (value === undefined) throw new Refusal(`${instruction} must have two arguments`);
    return [name, value];
  }
  return words.flatMap((word) => {
    const equals = word.indexOf("=");
    if (equals < 0) {
      throw new Refusal(
        `Syntax error - can't find = in ${JSON.stringify(word)}. Must be of the form: name=value`,
      );
    }
    return [word.slice(0, equals), word.slice(equals + 1)];
  });
}
