import { h } from "preact";
import { expect, test } from "vitest";
import { cellText, sortRows } from "./page/table-order.ts";

test.each([
  ["m1", "w2", "w10", ""],
  ["59 s ago", "2 min ago", "1 d ago", "none"],
  ["in 50 min", "in 3 h", "in 2 d", ""],
  ["900 B", "1.25 kB", "1.5 kB", "1 GiB"],
  ["25ms", "250ms", "1.5s", "-"],
  ["10.0.0.9", "10.0.0.10", "10.2.0.1", "10.10.0.1"],
])("sorts %j before %j, %j and %j", (...texts) => {
  const rows = texts.toReversed().map((text) => ({ cells: [[h("b", null, text), false]] }));
  const sorted = sortRows(rows, { column: 0, direction: "ascending" });
  expect(sorted.map(({ cells }) => cellText(cells))).toEqual(texts);
});
