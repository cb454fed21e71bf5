import { expect, test } from "vitest";
import { findEarlierPageEnd, keptLinesMax, LogResults } from "./page/log-records.ts";

const encode = (records: readonly object[]) =>
  Buffer.from(records.map((record) => `${JSON.stringify(record)}\n`).join(""));
const line = (time: number, Text: string) => ({ Type: "line", Time: String(1e6 + time), Text });

test("reads records that are split at any byte, and sorts the lines by time", () => {
  const results = new LogResults();
  const warning = { Type: "warning", Message: "node w1 is down" };
  for (const byte of encode([line(2, "\x1b[31mgrüß"), warning, line(1, "first")])) {
    results.push(Uint8Array.of(byte));
  }
  expect(results.lines.map(({ Text }) => Text)).toEqual(["first", "grüß"]);
  expect(results.isComplete).toBe(false);
  results.push(encode([{ Type: "end", Truncated: "a limit was reached" }]));
  expect(results.isComplete).toBe(true);
  expect([...results.warnings]).toEqual(["node w1 is down", "a limit was reached"]);
});

test.each([
  [1, keptLinesMax],
  [16 * 1024, 64],
])("of lines with %i characters, keeps the newest %i", (length, kept) => {
  const results = new LogResults();
  const count = kept + 10;
  results.push(encode(Array.from({ length: count }, (_, time) => line(time, "x".repeat(length)))));
  expect([results.lines.length, results.lines[0]?.key, results.receivedLines]).toEqual([
    kept,
    10,
    count,
  ]);
});

test.for([
  ["00.002000000Z", "00.002Z"],
  ["00.001900000Z", "00.001Z"],
])("the page before lines that end at %s ends at %s", ([last, end]) => {
  const lines = ["00.001500000Z", last].map((time) => ({ Time: `2027-01-05T03:12:${time}` }));
  expect(findEarlierPageEnd(lines)).toBe(`2027-01-05T03:12:${end}`);
});
