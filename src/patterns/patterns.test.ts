/**
 * Checks that users' regular expressions match as in Go and in bounded time, and that errors name
 * the exceeded limit.
 */
import { expect, test } from "vitest";
import { checkDefaultLogPatterns, checkLogPatterns, logDetails } from "./log-patterns.ts";
import { matchingValues } from "./patterns.ts";

const names = ["web", "web.1", "my-web", "WEB", "db", `${"a".repeat(60)}-`];

test.each([
  ["web", ["web", "web.1", "my-web"]],
  ["^web", ["web", "web.1"]],
  ["web$", ["web", "my-web"]],
  ["^web$", ["web"]],
  ["^(db|web\\.\\d)$", ["web.1", "db"]],
  ["(?i)^web$", ["web", "WEB"]],
  ["^[[:upper:]]+$", ["WEB"]],
  ["^(a+)+$", []],
  ["(", []],
  ["web(?=\\.)", []],
])("%s matches %j", async (pattern, expected) => {
  expect([...(await matchingValues("filter", [pattern], names))]).toEqual(expected);
});

const many = Array.from({ length: 2_000 }, (_, at) => `${"n".repeat(100)}${at}`);
test.each([
  ["a long pattern", "a.".repeat(600), names, "more than 1024 characters"],
  ["nested repetition", `(${"a?".repeat(400)}){1000}`, names, "4000 instructions"],
  ["a large program", ".{1000}".repeat(5), names, "4000 instructions"],
  ["a long value", "[ab]*a[ab]{900}", ["a".repeat(5_000)], "4000000 steps for the value"],
  ["many values", ".{999}x", many, "200000000 steps in total"],
])("%s is rejected", async (_, pattern, values, message) => {
  await expect(matchingValues("filter", [pattern], values)).rejects.toThrow(message);
});

const driverWith = (pattern: string) => ({ name: "json-file", options: { "env-regex": pattern } });
const container = {
  id: "",
  name: "",
  imageId: "",
  imageRef: "",
  labels: {},
  env: ["A=1", "B=2"],
  entrypoint: [],
  args: [],
  createdAt: 0,
  logPath: "",
};

test("a log pattern selects variables, and an invalid one is rejected", async () => {
  expect(await logDetails(driverWith("(?i)^a$"), container)).toEqual({ A: "1" });
  await expect(checkLogPatterns(driverWith("("))).rejects.toThrow("invalid env-regex");
  await expect(checkDefaultLogPatterns(driverWith("("))).rejects.toThrow("invalid env-regex");
});

test("a stored log pattern in JavaScript's syntax keeps working, within a time limit", async () => {
  const stored = driverWith("^(?!A)");
  await expect(checkLogPatterns(stored)).rejects.toThrow("RE2 syntax");
  await checkLogPatterns(stored, stored);
  expect(await logDetails(stored, container)).toEqual({ B: "2" });
  const slow = logDetails(driverWith("^(?=a)(a+)+$"), { ...container, env: [`${names[5]}=`] });
  await expect(slow).rejects.toThrow("timed out");
});
