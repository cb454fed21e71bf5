/** Docker's `--format`: Go templates over the JSON that the API answers. A field that is not there is refused by name. */
import { failure } from "../../lib/errors.ts";
import { compileTemplate, type Template } from "../../lib/go-template.ts";
import { TemplateError, templateBudget } from "../../lib/go-template-limits.ts";
import { goFunctions, isMapLike } from "../../lib/go-values.ts";

/** Reads a template. Throws `invalid` with docker's "template parsing error" for one that cannot be read. */
export function parseTemplate(text: string): Template {
  return compileTemplate(text, {
    name: "",
    functions,
    getField: fieldOf,
    // The template runs in the user's own process, once for each row of a list.
    budget: templateBudget(Number.POSITIVE_INFINITY),
    createError: (why) => failure("invalid", `template parsing error: ${why}`),
  });
}

function fieldOf(value: unknown, name: string): unknown {
  if (value === null || value === undefined) return undefined;
  if (typeof value === "object" && !Array.isArray(value) && name in value) {
    return (value as Record<string, unknown>)[name];
  }
  if (typeof value !== "object" || Array.isArray(value) || !isMapLike(value)) {
    throw new TemplateError(`can't evaluate field ${name}`);
  }
  return undefined;
}

const functions: Readonly<Record<string, (...args: readonly unknown[]) => unknown>> = {
  ...goFunctions,
  json: (value) => goJson(value),
  split: (text, separator) => String(text).split(String(separator)),
  lower: (text) => String(text).toLowerCase(),
  upper: (text) => String(text).toUpperCase(),
  title: (text) => String(text).replace(/\b[a-z]/g, (letter) => letter.toUpperCase()),
  pad: (text, before, after) =>
    String(text) === ""
      ? ""
      : " ".repeat(Number(before)) + String(text) + " ".repeat(Number(after)),
  truncate: (text, length) => [...String(text)].slice(0, Number(length)).join(""),
};

/** JSON as docker's `json` function writes it: maps by key, `<`, `>` and `&` as they are. */
export function goJson(value: unknown): string {
  return JSON.stringify(value === undefined ? null : value, (_, inner: unknown) =>
    typeof inner === "object" && inner !== null && !Array.isArray(inner) && isMapLike(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  );
}

/** JSON as Go's json.Marshal: the three characters that mean something in HTML are escaped. */
export function goJsonForHtml(value: unknown): string {
  return goJson(value).replace(/[<>&]/g, (char) => `\\u00${char.charCodeAt(0).toString(16)}`);
}
