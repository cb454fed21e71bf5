/** Tests that Dockerfile lint results have the same format as BuildKit's. */
import { expect, test } from "vitest";
import { lintResult } from "./lint-result.ts";

const read = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

test("a warning includes its documentation URL and lines, and sets status code 1", () => {
  const text = "FROM a\nCMD b\n";
  const one = { rule: "JSONArgsRecommended", description: "d", detail: "e", first: 2, last: 2 };
  const result = lintResult({ file: "Dockerfile", text, advice: [one], error: null });
  expect(read(result["result.statuscode"])).toBe("1");
  expect(JSON.parse(read(result["result.json"]))).toEqual({
    warnings: [
      {
        ruleName: "JSONArgsRecommended",
        description: "d",
        url: "https://docs.docker.com/go/dockerfile/rule/json-args-recommended/",
        detail: "e",
        location: { ranges: [{ start: { line: 2 }, end: { line: 2 } }] },
      },
    ],
    sources: [{ filename: "Dockerfile", language: "Dockerfile", data: btoa(text) }],
  });
});

test("the status code is 0 for a clean Dockerfile and 1 for one that cannot be built", () => {
  const clean = { file: "f", text: "", advice: [], error: null };
  expect(read(lintResult(clean)["result.statuscode"])).toBe("0");
  const broken = lintResult({ ...clean, error: { message: "m", line: 1 } });
  expect(read(broken["result.statuscode"])).toBe("1");
  expect(JSON.parse(read(broken["result.json"]))).toMatchObject({ buildError: { message: "m" } });
});
