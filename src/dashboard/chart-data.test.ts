import { expect, test } from "vitest";
import { findDataRange, findLonePoints, listCharts } from "./page/chart-data.ts";
import { groupEvents } from "./page/chart-events.ts";
import { choosePreset, readRange } from "./page/time-range.ts";

test("counts are drawn per minute, gaps stay gaps, and a metric without data has no chart", () => {
  const Values = {
    Requests: [600, null, 0, 120],
    P95: [null, null],
    Throttled: [0, 0],
    Replicas: [2],
  };
  const charts = listCharts(
    { Since: 0, Step: 600 },
    { Values, Total: { Requests: 720 } },
    { showsTasks: false, now: 1920 },
  );
  expect(charts).toMatchObject([{ title: "Requests", lines: [{ values: [60, null, 0, 60] }] }]);
  expect(charts[0]?.summary).toMatch(/^720 in total, peak 60\/min at /);
});

test("a minute that has just begun is not drawn as a drop", () => {
  const series = { Values: { Requests: [60, 5] }, Total: {} };
  const [chart] = listCharts({ Since: 0, Step: 60 }, series, { showsTasks: false, now: 65 });
  expect(chart?.lines[0]?.values).toEqual([60, null]);
});

test.each([
  [[1], [0]],
  [
    [0, null, 1, 1, null, 2, null],
    [0, 5],
  ],
  [[null, null], []],
])("the lone points of %j are %j", (values, expected) => {
  expect(findLonePoints(values)).toEqual(expected);
});

test.each([
  ["", 78_400, 100_000],
  ["since=2h&until=1h", 92_800, 96_400],
  ["since=1970-01-01T00:01:00Z", 60, 100_000],
])("the range of %j", (query, since, until) => {
  expect(readRange(new URLSearchParams(query), 1e8)).toEqual({ since, until });
});

test.each(["since=1h&until=2h", "since=yesterday"])("the range of %j is refused", (query) => {
  expect(() => readRange(new URLSearchParams(query), 1e8)).toThrow("From");
});

test.each([
  ["no data", "15m", 0, 0],
  ["5 minutes of data", "15m", 5, 0],
  ["29 minutes of data", "30m", 29, 0],
  ["40 minutes of data", "1h", 40, 0],
  ["a week of data", "6h", 7 * 1440, 0],
  ["data that ended two days ago", "7d", 20 * 1440, 2 * 1440],
])("charts with %s open on %s", async (_case, expected, firstMinutesAgo, lastMinutesAgo) => {
  const now = 1_800_000_000;
  const findData = async (since: string) => {
    const { since: Since, until: Until } = readRange(new URLSearchParams({ since }), now * 1000);
    const Step = (Until - Since) / 360;
    const CPU = Array.from({ length: 360 }, (_, index) => {
      const minutesAgo = (now - Since - index * Step) / 60;
      return minutesAgo <= firstMinutesAgo && minutesAgo > lastMinutesAgo ? 0 : null;
    });
    const Series = [{ Name: "st", Stack: "st", Values: { CPU }, Total: {} }];
    return findDataRange({ Since, Until, Step, Series, Warnings: [] }, "st");
  };
  expect(await choosePreset(findData, now * 1000)).toBe(expected);
});

test("a mark shows a failed deployment, and not the rollback that follows it", () => {
  const events = ["rolled back", "deployed"].map(
    (Outcome, Time) =>
      ({ Time, Kind: "deployment", Stack: "st", Service: "", Text: "", Outcome }) as const,
  );
  expect(groupEvents(events, 60).map(({ main }) => main.Outcome)).toEqual(["rolled back"]);
});
