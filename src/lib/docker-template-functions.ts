/** The template functions that Docker offers in `--format` and in log tags. */
import { printfWidthMax, TemplateError, templateOutputMax } from "./go-template-limits.ts";
import { formatGoValue, goFunctions, isMapLike } from "./go-values.ts";

export const dockerFunctions: Readonly<Record<string, (...args: readonly unknown[]) => unknown>> = {
  ...goFunctions,
  json: (value) => goJson(value),
  split: (text, separator) => String(text).split(String(separator)),
  join: (list, separator) => {
    // `split` can make a long list, whose separators the budget would see only after they exist.
    if (Array.isArray(list) && list.length * String(separator).length > templateOutputMax) {
      throw new TemplateError(`the result has more than ${templateOutputMax} characters`);
    }
    return goFunctions["join"]?.(list, separator);
  },
  lower: (text) => String(text).toLowerCase(),
  upper: (text) => String(text).toUpperCase(),
  title: (text) => String(text).replace(/\b[a-z]/g, (letter) => letter.toUpperCase()),
  pad: (text, before, after) => (text === "" ? "" : spaces(before) + String(text) + spaces(after)),
  truncate: (text, length) => [...String(text)].slice(0, Number(length)).join(""),
  slice: (value, start = 0, end = Number.POSITIVE_INFINITY) =>
    (Array.isArray(value) ? value : formatGoValue(value)).slice(Number(start), Number(end)),
  urlquery: (...values) =>
    new URLSearchParams({ "": values.map(formatGoValue).join("") })
      .toString()
      .slice(1)
      .replaceAll("*", "%2A")
      .replaceAll("%7E", "~"),
  html: (...values) => escapeWith(values, /["'&<>]/g, (char) => htmlEntities[char] ?? char),
  js: (...values) =>
    escapeWith(values, /[\\'"<>&=\p{Cc}]/gu, (char) =>
      "\\'\"".includes(char)
        ? `\\${char}`
        : `\\u${char.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`,
    ),
};

const htmlEntities: Readonly<Record<string, string>> = {
  '"': "&#34;",
  "'": "&#39;",
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
};

/**
 * Serializes like Docker's `json` function: map keys are sorted, and `<`, `>` and `&` are not
 * escaped.
 */
export function goJson(value: unknown): string {
  return JSON.stringify(value === undefined ? null : value, (_, inner: unknown) => {
    if (typeof inner !== "object" || inner === null || Array.isArray(inner)) return inner;
    if (!isMapLike(inner)) return inner;
    const entries = inner instanceof Map ? [...inner] : Object.entries(inner);
    return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}

function spaces(count: unknown): string {
  if (Number(count) >= 0 && Number(count) <= printfWidthMax) return " ".repeat(Number(count));
  throw new TemplateError(`the padding must be between 0 and ${printfWidthMax} characters`);
}

function escapeWith(
  values: readonly unknown[],
  pattern: RegExp,
  replace: (char: string) => string,
): string {
  return values.map(formatGoValue).join("").replace(pattern, replace);
}
