import { expect, test } from "vitest";
import { parseTimestamp } from "../api/convert/time.ts";
import { tailLinesMax } from "../features/logs/model/limits.ts";
import { formatTimeNs } from "../features/logs/model/task-log.ts";
import { formatEarlierPosition, listPageSearches, parsePosition } from "./page/log-paging.ts";
import { keptLinesMax, LogResults } from "./page/log-records.ts";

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
  { name: "a nanosecond apart", bursts: Array<number>(2_500).fill(1) },
  { name: "in bursts that span pages", bursts: [700, 700, 2_300, 1_000] },
  { name: "in a burst beyond the limit of tail", bursts: [1_200, tailLinesMax + 1_500, 3] },
])("paging shows each line once if they were written $name", ({ bursts }) => {
  const log = bursts.flatMap((length, burst) => {
    const Time = formatTimeNs(1_800_000_000_999_999_999n + BigInt(burst));
    return Array.from({ length }, (_, index) => ({
      Type: "line",
      Time,
      Text: `${burst} ${index}`,
    }));
  });
  const search = ({ since = "1", until = "1900000000", tail }: Record<string, string>) => {
    const [from = "", to = ""] = [since, until].map((text) =>
      formatTimeNs(parseTimestamp("time", text) ?? 0n),
    );
    const lines = log.filter(({ Time }) => Time >= from && Time <= to);
    return tail === "all" ? lines : lines.slice(-Math.min(Number(tail), tailLinesMax));
  };
  const shown: string[] = [];
  for (let before = ""; shown.length <= log.length;) {
    const page = new LogResults(parsePosition(before));
    for (const one of listPageSearches({}, page.end, keptLinesMax)) page.push(encode(search(one)));
    shown.unshift(...page.lines.map(({ Text }) => Text));
    if (page.lines.length < keptLinesMax) break;
    before = formatEarlierPosition(page.lines, page.end);
  }
  expect(shown).toEqual(log.map(({ Text }) => Text));
});

test.for(["yesterday", "2027-13-05T03:12:00.000000000Z_1", "2027-01-05T03:12:00.000000000Z_-1"])(
  "the position %s is refused",
  (text) => expect(() => parsePosition(text)).toThrow("is invalid"),
);
