/** Checks that `script/test` tells a listed reason for a skip from one that must fail the run. */
import { expect, test } from "vitest";
import { findSkipReason, readCondition } from "./skips.ts";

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
  ["isLong", "short", "long"],
  ["isLong || !isSlow", "short", "long"],
  ["isLong && hasPostgres", "long", "missing"],
  ["isLong && hasPostgres", "sample", "missing"],
  ["!hasEngineApi", "short", "data"],
  ["dockerVersion < 28", "short", "missing"],
  ["!hasDocker", "short", "missing"],
  ["missing: there is no Docker CLI", "short", "missing"],
  ["not applicable: it keeps nothing on disk", "short", "inapplicable"],
  ["isLong", "long", "unknown"],
  ["isLong", "sample", "unknown"],
  ['process.env["SHOAL_LONG_TESTS"] === "1"', "long", "unknown"],
  ["!isRoot", "short", "unknown"],
  ["missing !== null", "short", "unknown"],
  ["", "short", "unknown"],
] as const)("%j in a %s run has the reason %s", (condition, depth, reason) => {
  expect(findSkipReason([condition], depth)).toBe(reason);
});
