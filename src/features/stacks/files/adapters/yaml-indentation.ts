/**
 * The Docker CLI accepts any indentation on the continuation lines of quoted strings and of `[...]` and
 * `{...}`. The YAML specification and our parser do not, so those lines are indented before parsing.
 */
import { CST, Lexer } from "yaml";

/**
 * The maximum total number of characters to scan for one file. Each repair scans the file again.
 */
const scannedCharsMax = 4_000_000;
/** The maximum number of characters that one repair may add. */
const addedCharsMax = 1_000_000;

/**
 * Returns equivalent text with the same line numbers. Anything that cannot be repaired is left for
 * the parser to report.
 */
export function indentContinuationLines(source: string): string {
  let text = source;
  let lastRepairOffset = -1;
  for (let scanned = 0; scanned < scannedCharsMax; scanned += text.length) {
    const start = findUnclosed(text);
    const end = start > lastRepairOffset ? findEnd(text, start) : -1;
    if (end < 0) break;
    const lines = text.slice(start, end).split("\n");
    const width = start - text.lastIndexOf("\n", start);
    if (lines.length * width > addedCharsMax) break;
    text = text.slice(0, start) + lines.join(`\n${" ".repeat(width)}`) + text.slice(end);
    lastRepairOffset = start;
  }
  return text;
}

/** Returns the offset of the first quoted string or flow collection that the lexer ends early, or -1. */
function findUnclosed(text: string): number {
  let [offset, start, depth] = [0, -1, 0];
  let isPlainScalar = false;
  for (const token of new Lexer().lex(text)) {
    const type: string | null = isPlainScalar ? null : CST.tokenType(token);
    isPlainScalar = type === "scalar";
    if (type === "flow-error-end") return start;
    if (type === "scalar" || type === "doc-mode") continue;
    if (depth === 0) start = offset;
    if (type === "flow-seq-start" || type === "flow-map-start") depth += 1;
    else if (type === "flow-seq-end" || type === "flow-map-end") depth = Math.max(0, depth - 1);
    else if (type?.endsWith("quoted-scalar") && findEnd(token, 0) < 0) return start;
    offset += token.length;
  }
  return -1;
}

/** Returns the offset after the quoted string or flow collection at `start`, or -1 if it is never closed. */
function findEnd(text: string, start: number): number {
  let depth = 0;
  for (let index = start; index < text.length; index += 1) {
    const char = text[index] ?? "";
    const beginsToken = index === start || /[\s,:[{]/.test(text[index - 1] ?? "");
    if (beginsToken && (char === '"' || char === "'")) index = closingQuote(text, index);
    else if (beginsToken && char === "#") index = text.indexOf("\n", index);
    else if (char === "[" || char === "{") depth += 1;
    else if (char === "]" || char === "}") depth -= 1;
    if (index < 0) return -1;
    if (depth === 0) return index + 1;
  }
  return -1;
}

function closingQuote(text: string, start: number): number {
  const quote = text[start];
  for (let index = start + 1; index < text.length; index += 1) {
    if (quote === '"' ? text[index] === "\\" : text.startsWith("''", index)) index += 1;
    else if (text[index] === quote) return index;
  }
  return -1;
}
