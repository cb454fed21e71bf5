import { expect, test } from "vitest";
import { goDurationNs, longDurationNs } from "./go-duration.ts";

test.each([
  ["30d", "720h"],
  ["2w", "336h"],
  ["1w2d12h30m", "228h30m"],
  ["1.5d", "36h"],
  ["-1d", "-24h"],
  ["90m", "1h30m"],
])("the long duration %s equals %s", (text, expected) => {
  expect(longDurationNs(text)).toBe(goDurationNs(expected));
});

test.each(["d", "1dd", "1day", "30", "1d2", "1 d", ""])("%j is not a long duration", (text) => {
  expect(longDurationNs(text)).toBeNull();
});
