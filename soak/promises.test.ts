import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { promises, recoveryMs } from "./promises.ts";

test("docs/concepts/guarantees.md states exactly the promises that the soak judges", () => {
  const [, table = ""] = readFileSync("docs/concepts/guarantees.md", "utf8").split(
    /^\| Promise .*\n.*\n/m,
  );
  const rows = table.slice(0, table.indexOf("\n\n")).split("\n");
  expect(rows.map((row) => row.split("|")[1]?.trim())).toEqual(Object.values(promises));
});

test("the promise of recovery states the time that the judge waits", () => {
  expect(promises.recovery).toContain(`Within ${recoveryMs / 60_000} minutes`);
});
