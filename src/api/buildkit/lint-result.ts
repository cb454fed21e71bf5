/**
 * Formats the result of `docker build --check`, which clients print. See BuildKit's
 * frontend/subrequests/lint.
 */
import type { CheckedDockerfile } from "../../backend/builds.ts";

const ruleDocsUrl = "https://docs.docker.com/go/dockerfile/rule";
/** The version of the result format. */
const version = "1.0.0";

export function lintResult({
  file,
  text,
  advice: lintWarnings,
  error,
}: CheckedDockerfile): Readonly<Record<string, Uint8Array>> {
  const toLocation = (first: number, last: number) => ({
    ranges: [{ start: { line: first }, end: { line: last } }],
  });
  const result = {
    warnings: lintWarnings.map(({ rule, description, detail, first, last }) => ({
      ruleName: rule,
      description,
      url: `${ruleDocsUrl}/${toSlug(rule)}/`,
      detail,
      location: toLocation(first, last),
    })),
    sources: [
      { filename: file, language: "Dockerfile", data: Buffer.from(text).toString("base64") },
    ],
    ...(error && {
      buildError: { message: error.message, location: toLocation(error.line, error.line) },
    }),
  };
  const hasFindings = lintWarnings.length > 0 || error !== null;
  return {
    "result.json": Buffer.from(JSON.stringify(result)),
    "result.txt": Buffer.from(
      lintWarnings
        .map(({ rule, detail, first }) => `${file}:${first}: ${rule}: ${detail}\n`)
        .join(""),
    ),
    "result.statuscode": Buffer.from(hasFindings ? "1" : "0"),
    version: Buffer.from(version),
  };
}

/**
 * Converts a rule name to its documentation slug, for example `JSONArgsRecommended` to
 * `json-args-recommended`.
 */
function toSlug(rule: string): string {
  const words = rule.replace(/([a-z])([A-Z])/g, "$1-$2").replace(/([A-Z])([A-Z][a-z])/g, "$1-$2");
  return words.toLowerCase();
}
