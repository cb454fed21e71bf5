/** Checks that `script/test` tells a listed reason for a skip from one that must fail the run. */
import { expect, test } from "vitest";
import { findSkipReason, readCondition } from "./test-skips.ts";

test.each([
  ['test.runIf(isLong)("a", () => {});', 1, "isLong"],
  [
    'describe.skipIf(!existsSync(join("a")) || b)(\n  "a",\n  () => {},\n);',
    1,
    '!existsSync(join("a")) || b',
  ],
  ['x();\n  it.runIf(isLong).each([\n    1,\n  ])("a", () => {});', 4, "isLong"],
  ['test\n  .skipIf(!hasA)\n  .each(rows)("a", () => {});', 3, "!hasA"],
  ['test.runIf(isLong)("a", () => {});\ntest.skip("b", () => {});', 2, null],
  ['describe("a", () => {\n  test.runIf(isLong)("b", () => {});\n});', 1, null],
])("the condition of %j at line %i is %s", (source, line, expected) => {
  expect(readCondition(source, line)).toBe(expected);
});

test.each([
  ["isLong", false, /--long/],
  ["isLong && hasPostgres", true, /optional program/],
  ["!hasEngineApi", false, /\.\.\/shared/],
  ["dockerVersion < 28", false, /Docker CLI/],
  ["not applicable: it keeps nothing on disk", false, /does not apply/],
])("%s is a listed reason (long run: %s)", (condition, isLongRun, reason) => {
  expect(findSkipReason([condition], isLongRun)).toMatch(reason);
});

test.each([
  ["isLong", true],
  ['process.env["SHOAL_LONG_TESTS"] === "1"', true],
  ["!isRoot", false],
  ["missing !== null", false],
  ["", false],
])("%j fails the run (long run: %s)", (condition, isLongRun) => {
  expect(findSkipReason([condition], isLongRun)).toBeNull();
});
