import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compileLinePattern } from "../../../patterns/patterns.ts";
import { listEvictions } from "./eviction.ts";
import { archivedFilesMax } from "./limits.ts";
import { findRequiredLiterals } from "./literals.ts";
import { formatTimeNs, readLoggedTask } from "./task-log.ts";

const mebibyte = 1024 ** 2;
const aFile = (serviceName: string, modifiedMs: number, bytes = mebibyte) => ({
  serviceName,
  segment: { name: "1.log.gz", sequence: 1, bytes, modifiedMs, isArchived: true },
});

test("expired files go first, and then the oldest of the largest service", () => {
  const loud = [9, 7, 8, 6].map((time) => aFile("loud", time));
  const files = [aFile("quiet", 1), aFile("quiet", 5), ...loud];
  const evicted = [...listEvictions(files, 3.5 * mebibyte, 2)];
  expect(evicted).toEqual([aFile("quiet", 1), aFile("loud", 6), aFile("loud", 7)]);
});

test("the number of small files is limited too", () => {
  const files = Array.from({ length: archivedFilesMax + 5 }, (_, time) => aFile("loop", time, 1));
  expect([...listEvictions(files, archivedFilesMax * mebibyte, 0)]).toEqual(files.slice(0, 5));
});

test.each([
  ["timeout|refused", ["timeout", "refused"]],
  ["status=5\\d\\d", ["status=5"]],
  ["colou?r", ["colo"]],
  ["(a|b) GET /api\\.v[12|]", [" GET /api.v"]],
  ['"level":"error"', ["level"]],
  ["error|\\d+", null],
  ["(?i)error", null],
])("the pattern %s requires one of %j", (pattern, literals) => {
  expect(findRequiredLiterals(pattern)).toEqual(literals);
});

test("every line that matches a pattern contains one of its literals", async () => {
  const parts = [
    ..."aab|()[]^$.*+?{},1-\\",
    "{0}",
    "{0,1}",
    "(?:",
    "\\.",
    "\\b",
    "\\d",
    "[^",
    "()",
  ];
  const textOf = (words: readonly string[]) =>
    fc.array(fc.constantFrom(...words), { maxLength: 7 }).map((list) => list.join(""));
  const lines = fc.array(textOf([..."aab.1,{}]-|"]), { minLength: 30, maxLength: 30 });
  const property = fc.property(textOf(parts), lines, async (pattern, texts) => {
    const matches = await compileLinePattern(pattern, false).catch(() => null);
    const literals = matches && findRequiredLiterals(pattern);
    return texts.every(
      (text) => !literals || !matches(text) || literals.some((one) => text.includes(one)),
    );
  });
  await fc.assert(property, { numRuns: 3_000 });
});

test("times outside the calendar still compare as text", () => {
  expect(formatTimeNs(1_700_000_000_000_000_012n)).toBe("2023-11-14T22:13:20.000000012Z");
  expect(formatTimeNs(-5n)).toBe("1970-01-01T00:00:00.000000000Z");
  expect(formatTimeNs(10n ** 24n)).toBe("9999-01-01T00:00:00.000000000Z");
});

test("a record whose ID is not a plain name is refused", () => {
  const names = { clusterId: "c", serviceId: "s", serviceName: "", stack: "", nodeName: "" };
  const task = { ...names, id: "t", nodeId: "n", slot: 1, createdAtMs: 0 };
  expect(readLoggedTask(task)).toEqual(task);
  expect(() => readLoggedTask({ ...task, id: "../t" })).toThrow("malformed");
});
