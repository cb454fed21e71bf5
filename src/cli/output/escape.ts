/**
 * Prevents text from users and nodes from controlling the terminal. Control characters are printed
 * as JSON escapes, so they stay visible and JSON output still parses to the same values.
 */

/** Matches control characters, Unicode line separators and bidirectional formatting characters. */
const controlPattern = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;
const ansiEscape = "\x1b";
const colorPattern = new RegExp(`(${ansiEscape}\\[[\\d;]*m)`, "g");
const stylePattern = new RegExp(`${ansiEscape}\\[[\\d;:]*m`, "g");
const shortEscapes: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

function escapeCharacter(char: string): string {
  return shortEscapes[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Escapes a value that is printed within one line. */
export function escapeLine(text: string): string {
  return text.replace(controlPattern, escapeCharacter);
}

/** Removes the sequences that set colors and styles (SGR), and leaves all other controls. */
export function removeColors(text: string): string {
  return text.replace(stylePattern, "");
}

/** Escapes every string and key in JSON data with escapeLine(). */
export function escapeValues<T>(value: T): T {
  if (typeof value === "string") return escapeLine(value) as T;
  if (Array.isArray(value)) return value.map(escapeValues) as T;
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).map(([key, item]) => [escapeLine(key), escapeValues(item)]);
  return Object.fromEntries(entries) as T;
}

/**
 * Escapes text that is already formatted. Line feeds, tabs and the color sequences in
 * `allowedColors` are preserved.
 */
export function escapeText(text: string, allowedColors: ReadonlySet<string>): string {
  const escapePart = (part: string) =>
    part.replace(controlPattern, (char) =>
      char === "\n" || char === "\t" ? char : escapeCharacter(char),
    );
  return text
    .split(colorPattern)
    .map((part) => (allowedColors.has(part) ? part : escapePart(part)))
    .join("");
}

/** Returns the color sequences that appear in templates on the command line. */
export function templateColors(args: readonly string[]): ReadonlySet<string> {
  return new Set(
    args.flatMap((word) => (word.includes("{{") ? (word.match(colorPattern) ?? []) : [])),
  );
}
