/**
 * Parses a file of `[export] NAME=VALUE` lines. Values are literal: nothing is expanded. People also
 * load such a file in a shell, so the parser reports each value that a shell reads differently.
 * No message contains a value.
 */

export type VariableLine =
  | {
      readonly kind: "assignment";
      readonly line: number;
      readonly name: string;
      readonly value: string;
      /** Says why a shell reads another value, and how to write it instead. */
      readonly ambiguity: string | null;
    }
  | { readonly kind: "unclosed"; readonly line: number; readonly name: string }
  | { readonly kind: "malformed"; readonly line: number };

interface Value {
  readonly value: string;
  readonly ambiguity: string | null;
  readonly lineCount: number;
}

const quoteAdvice = "put the value in single quotes";
/** A dollar sign that begins an expansion in `sh` or in Bash. */
const expansion = /\$[\w{([@*#?$!-]|`/;
/** A shell's notation for a single quote inside single quotes. */
const escapedQuote = "'\\''";

/** Yields each line that is neither empty nor a comment. A value in quotes can span lines. */
export function* parseVariableFile(content: string): Generator<VariableLine> {
  const lines = content.split(/\r?\n/);
  for (let index = 0; index < lines.length; index++) {
    const source = (lines[index] ?? "").trimStart();
    if (source === "" || source.startsWith("#")) continue;
    const line = index + 1;
    const [, prefix, name, text = ""] = /^(export\s+)?([A-Za-z_]\w*)=(.*)$/s.exec(source) ?? [];
    if (name === undefined) {
      yield { kind: "malformed", line };
      continue;
    }
    const result = /^["']/.test(text)
      ? readQuoted([text, ...lines.slice(line)].join("\n"))
      : readUnquoted(text, prefix !== undefined);
    if (result === null) {
      yield { kind: "unclosed", line, name };
      continue;
    }
    const { value, lineCount } = result;
    const ambiguity = value.includes("\uFFFD")
      ? "it is not valid UTF-8; save the file as UTF-8"
      : result.ambiguity;
    yield { kind: "assignment", line, name, value, ambiguity };
    index += lineCount - 1;
  }
}

function readUnquoted(text: string, isExported: boolean): Value {
  const cause = findUnquotedCause(text.replace(/(?<![ \t\r])[ \t\r]+$/, ""), isExported);
  return { value: text.trimEnd(), ambiguity: cause && `${cause}; ${quoteAdvice}`, lineCount: 1 };
}

function findUnquotedCause(word: string, isExported: boolean): string | null {
  if (/[ \t]#/.test(word)) return "it has no quotes and is followed by a comment";
  if (/[ \t]|\s$/.test(word)) return "it contains white space";
  const isSpecial =
    expansion.test(word) ||
    /["'\\;&|<>()]|(?:^|:)~/.test(word) ||
    (isExported && hasBraceList(word));
  return isSpecial ? "it contains a character that is special to a shell" : null;
}

/** Bash expands `{a,b}` and `{1..3}` in the arguments of `export`. */
function hasBraceList(word: string): boolean {
  const [start, end] = [word.indexOf("{"), word.lastIndexOf("}")];
  return start >= 0 && end > start && /,|\.\./.test(word.slice(start, end));
}

/** `text` is the rest of the file from the opening quote. Returns null if the value is malformed. */
function readQuoted(text: string): Value | null {
  const isSingle = text.startsWith("'");
  const pattern = isSingle ? /^'((?:[^']|'\\'')*)'([^\n]*)/ : /^"([^"]*)"([^\n]*)/;
  const [, body, rest = ""] = pattern.exec(text) ?? [];
  const hasComment = /^[ \t]+#/.test(rest);
  if (body === undefined || (!hasComment && rest.trim() !== "")) return null;
  const lines = (isSingle ? body.replaceAll(escapedQuote, "'") : body).split("\n");
  const trimmed = lines.map((line, index) => (index < lines.length - 1 ? line.trimEnd() : line));
  const value = trimmed.join("\n");
  let ambiguity: string | null = null;
  if (!isSingle && (expansion.test(value) || /\\(?:[$\\\n]|$)/.test(value))) {
    ambiguity = `it has a character that is special inside double quotes; ${quoteAdvice}`;
  } else if (value !== lines.join("\n") || (!hasComment && /[^ \t\r]/.test(rest))) {
    ambiguity = "one of its lines ends with white space; remove that white space";
  }
  return { value, ambiguity, lineCount: lines.length };
}
