/**
 * Implements Docker's `--format`, which applies Go templates to API responses. An unknown field is
 * an error.
 */
import { failure } from "../../lib/errors.ts";
import { compileTemplate, type Template } from "../../lib/go-template.ts";
import { TemplateError, templateBudget } from "../../lib/go-template-limits.ts";
import { goFunctions, isMapLike } from "../../lib/go-values.ts";

/**
 * Parses a template. Throws `invalid` with Docker's "template parsing error" if it is malformed.
 */
export function parseTemplate(text: string): Template {
  return compileTemplate(text, {
    name: "",
    functions,
    getField,
    // The budget is unlimited, because the template runs in the user's own process.
    budget: templateBudget(Number.POSITIVE_INFINITY),
    createError: (reason) => failure("invalid", `template parsing error: ${reason}`),
  });
}

function getField(value: unknown, name: string): unknown {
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

/**
 * Serializes like Docker's `json` function: map keys are sorted, and `<`, `>` and `&` are not
 * escaped.
 */
export function goJson(value: unknown): string {
  return JSON.stringify(value === undefined ? null : value, (_, inner: unknown) =>
    typeof inner === "object" && inner !== null && !Array.isArray(inner) && isMapLike(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  );
}

/** Serializes like Go's json.Marshal, which escapes `<`, `>` and `&`. */
export function goJsonForHtml(value: unknown): string {
  return goJson(value).replace(/[<>&]/g, (char) => `\\u00${char.charCodeAt(0).toString(16)}`);
}
