/**
 * Keeps the text of users and nodes from controlling the terminal. Control characters are printed as JSON escapes,
 * so they stay visible, and JSON output still parses to the same values.
 */

/** Control characters, Unicode's line separators, and the characters that reorder text. */
const controls = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;
const escapeChar = "\x1b";
const colours = new RegExp(`(${escapeChar}\\[[\\d;]*m)`, "g");
const shortEscapes: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

function escaped(char: string): string {
  return shortEscapes[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Escapes a value that is printed within one line. */
export function escapeLine(text: string): string {
  return text.replace(controls, escaped);
}

/** Escapes every string and key in JSON data with escapeLine(). */
export function escapeValues<T>(value: T): T {
  if (typeof value === "string") return escapeLine(value) as T;
  if (Array.isArray(value)) return value.map(escapeValues) as T;
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).map(([key, one]) => [escapeLine(key), escapeValues(one)]);
  return Object.fromEntries(entries) as T;
}

/** Escapes text that is laid out already. Line feeds, tabs and the colour sequences in `keep` stay. */
export function escapeText(text: string, keep: ReadonlySet<string>): string {
  const escapePart = (part: string) =>
    part.replace(controls, (char) => (char === "\n" || char === "\t" ? char : escaped(char)));
  return text
    .split(colours)
    .map((part) => (keep.has(part) ? part : escapePart(part)))
    .join("");
}

/** The colour sequences that the user wrote into templates on the command line. */
export function templateColours(words: readonly string[]): ReadonlySet<string> {
  return new Set(words.flatMap((word) => (word.includes("{{") ? (word.match(colours) ?? []) : [])));
}
