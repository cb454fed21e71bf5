import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { pathRecoveryMs, promises, recoveryMs } from "./promises.ts";

test("docs/concepts/guarantees.md states exactly the promises that the soak judges", () => {
  const [, table = ""] = readFileSync("docs/concepts/guarantees.md", "utf8").split(
    /^\| Promise .*\n.*\n/m,
  );
  const rows = table.slice(0, table.indexOf("\n\n")).split("\n");
  expect(rows.map((row) => row.split("|")[1]?.trim())).toEqual(Object.values(promises));
});

test("the promises state the times that the judges wait", () => {
  expect(promises.recovery).toContain(`Within ${recoveryMs / 60_000} minutes`);
  expect(promises.paths).toContain(`within ${pathRecoveryMs / 1_000} seconds`);
});
