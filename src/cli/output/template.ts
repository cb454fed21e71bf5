/**
 * Implements Docker's `--format`, which applies Go templates to API responses. An unknown field is
 * an error.
 */
import { dockerFunctions, goJson } from "../../lib/docker-template-functions.ts";
import { failure } from "../../lib/errors.ts";
import { compileTemplate, type Template } from "../../lib/go-template.ts";
import { TemplateError, templateBudget } from "../../lib/go-template-limits.ts";
import { isMapLike } from "../../lib/go-values.ts";

export { goJson };

/**
 * Parses a template. Throws `invalid` with Docker's "template parsing error" if it is malformed.
 */
export function parseTemplate(text: string): Template {
  return compileTemplate(text, {
    name: "",
    functions: dockerFunctions,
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

/** Serializes like Go's json.Marshal, which escapes `<`, `>` and `&`. */
export function goJsonForHtml(value: unknown): string {
  return goJson(value).replace(/[<>&]/g, (char) => `\\u00${char.charCodeAt(0).toString(16)}`);
}
