/** Goal: clients find the advice on a Dockerfile in the form in which BuildKit gives it. */
import { expect, test } from "vitest";
import { lintResult } from "./lint-result.ts";

const read = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

test("a rule has its page, its lines and the code 1", () => {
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

test("a Dockerfile without a fault has the code 0, one that cannot be built has 1", () => {
  const clean = { file: "f", text: "", advice: [], error: null };
  expect(read(lintResult(clean)["result.statuscode"])).toBe("0");
  const broken = lintResult({ ...clean, error: { message: "m", line: 1 } });
  expect(read(broken["result.statuscode"])).toBe("1");
  expect(JSON.parse(read(broken["result.json"]))).toMatchObject({ buildError: { message: "m" } });
});
