/** Checks that the performance table in the README repeats the figures of docs/reference/measurements.md. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

/** Returns the rows that compare two times, rounded to a tenth of a second. */
function readTimes(file: string): Record<string, string[]> {
  const rows = readFileSync(file, "utf8").matchAll(/^\| ([^|]+) \| ([\d.]+) s \| ([\d.]+) s \|/gm);
  return Object.fromEntries(
    [...rows].map(([, name, ...times]) => [name, times.map((time) => Number(time).toFixed(1))]),
  );
}

test("the figures in the README match the measurements", () => {
  const readme = readTimes("README.md");
  expect(readme).not.toEqual({});
  expect(readTimes("docs/reference/measurements.md")).toMatchObject(readme);
});
