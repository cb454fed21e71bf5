/** The answer to `docker build --check`, which clients print (BuildKit frontend/subrequests/lint). */
import type { CheckedDockerfile } from "../../backend/builds.ts";

const rulePages = "https://docs.docker.com/go/dockerfile/rule";
/** Of the form of the answer. */
const version = "1.0.0";

export function lintResult({
  file,
  text,
  advice,
  error,
}: CheckedDockerfile): Readonly<Record<string, Uint8Array>> {
  const at = (first: number, last: number) => ({
    ranges: [{ start: { line: first }, end: { line: last } }],
  });
  const result = {
    warnings: advice.map(({ rule, description, detail, first, last }) => ({
      ruleName: rule,
      description,
      url: `${rulePages}/${pageOf(rule)}/`,
      detail,
      location: at(first, last),
    })),
    sources: [
      { filename: file, language: "Dockerfile", data: Buffer.from(text).toString("base64") },
    ],
    ...(error && {
      buildError: { message: error.message, location: at(error.line, error.line) },
    }),
  };
  const hasFindings = advice.length > 0 || error !== null;
  return {
    "result.json": Buffer.from(JSON.stringify(result)),
    "result.txt": Buffer.from(
      advice.map(({ rule, detail, first }) => `${file}:${first}: ${rule}: ${detail}\n`).join(""),
    ),
    "result.statuscode": Buffer.from(hasFindings ? "1" : "0"),
    version: Buffer.from(version),
  };
}

/** `JSONArgsRecommended` has the page `json-args-recommended`. */
function pageOf(rule: string): string {
  const words = rule.replace(/([a-z])([A-Z])/g, "$1-$2").replace(/([A-Z])([A-Z][a-z])/g, "$1-$2");
  return words.toLowerCase();
}
