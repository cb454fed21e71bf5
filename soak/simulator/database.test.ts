import { expect, test } from "vitest";
import { SimDatabase } from "./database.ts";

test.each([
  ["after the first has stopped", false, ["one", "two"]],
  ["beside the first", true, ["one"]],
])("the rows of a second server that starts %s", (_, overlaps, rows) => {
  const files = { rows: [], writers: [] };
  const first = new SimDatabase(files, "a", 0, []);
  first.insert("one", 1);
  const second = new SimDatabase(files, "b", 2, overlaps ? [first] : []);
  second.insert("two", 3);

  expect(second.read()).toEqual({ database: "a", rows: ["one", "two"] });
  expect(new SimDatabase(files, "c", 4, []).read()).toEqual({ database: "a", rows });
});
