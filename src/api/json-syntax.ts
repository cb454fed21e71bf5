/**
 * Reports JSON syntax errors with the messages of Go's decoder, because Docker clients match on
 * them.
 */

/** The scanner's states, as Go's messages describe them. */
const contexts = {
  value: "looking for beginning of value",
  key: "looking for beginning of object key string",
  colon: "after object key",
  member: "after object key:value pair",
  element: "after array element",
} as const;
type Expected = keyof typeof contexts;
interface SyntaxProblem {
  readonly at: number;
  readonly context: string;
}

const literals = ["true", "false", "null"];
const whitespace = /[ \t\r\n]*/y;
const numberPattern = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const escapeSequence = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;

/** Returns the API error message for input that `JSON.parse` rejected. */
export function jsonSyntaxError(text: string): string {
  const problem = scan(text);
  if (problem === null) return "unexpected content after JSON";
  const character = text[problem.at];
  if (character === undefined) return "invalid JSON: unexpected EOF";
  const quoted = character === '"' ? character : JSON.stringify(character).slice(1, -1);
  return `invalid JSON: invalid character '${quoted.replace("'", "\\'")}' ${problem.context}`;
}

/** Returns the first syntax error in the first JSON value, or null if that value is valid. */
function scan(text: string): SyntaxProblem | null {
  const closingBrackets: string[] = [];
  let expected: Expected = "value";
  let mayClose = false;
  let offset = 0;
  for (;;) {
    offset = matchEnd(whitespace, text, offset) ?? offset;
    const character = text[offset];
    const unexpected = { at: offset, context: contexts[expected] };
    if (mayClose && character !== undefined && character === closingBrackets.at(-1)) {
      closingBrackets.pop();
      offset++;
    } else if (expected === "value" && (character === "{" || character === "[")) {
      closingBrackets.push(character === "{" ? "}" : "]");
      expected = character === "{" ? "key" : "value";
      mayClose = true;
      offset++;
      continue;
    } else if (expected === "value" || expected === "key") {
      if (expected === "key" && character !== '"') return unexpected;
      const end = scanScalar(text, offset);
      if (typeof end !== "number") return end;
      offset = end;
      if (expected === "key") {
        expected = "colon";
        mayClose = false;
        continue;
      }
    } else {
      if (character !== (expected === "colon" ? ":" : ",")) return unexpected;
      expected = expected === "member" ? "key" : "value";
      mayClose = false;
      offset++;
      continue;
    }
    // A value has ended.
    if (closingBrackets.length === 0) return null;
    expected = closingBrackets.at(-1) === "}" ? "member" : "element";
    mayClose = true;
  }
}

/** Returns the end of the string, number or literal that starts at `start`. */
function scanScalar(text: string, start: number): number | SyntaxProblem {
  if (text[start] === '"') return scanString(text, start);
  const literal = literals.find((word) => word[0] === text[start]);
  if (literal !== undefined) {
    const mismatchIndex = [...literal].findIndex(
      (letter, offset) => text[start + offset] !== letter,
    );
    if (mismatchIndex < 0) return start + literal.length;
    return {
      at: start + mismatchIndex,
      context: `in literal ${literal} (expecting '${literal[mismatchIndex]}')`,
    };
  }
  const end = matchEnd(numberPattern, text, start);
  if (end !== null) return end;
  return text[start] === "-"
    ? { at: start + 1, context: "in numeric literal" }
    : { at: start, context: contexts.value };
}

function scanString(text: string, start: number): number | SyntaxProblem {
  for (let at = start + 1; ;) {
    const character = text[at];
    if (character === '"') return at + 1;
    if (character === undefined || character < " ") return { at, context: "in string literal" };
    const next = character === "\\" ? matchEnd(escapeSequence, text, at) : at + 1;
    if (next === null) return { at: at + 1, context: "in string escape code" };
    at = next;
  }
}

function matchEnd(pattern: RegExp, text: string, at: number): number | null {
  pattern.lastIndex = at;
  return pattern.test(text) ? pattern.lastIndex : null;
}
