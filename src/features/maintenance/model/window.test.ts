import { expect, test } from "vitest";
import type { InstantMs } from "../../../lib/clock.ts";
import { isWindowOpen, parseRebootWindow } from "./window.ts";

// 2026-03-29 is a Sunday, on which Berlin moves from UTC+1 to UTC+2 at 01:00 UTC.
test.for([
  ["Sun 03:00-05:00", "2026-03-29T02:59Z", false],
  ["Sun 03:00-05:00", "2026-03-29T03:00Z", true],
  ["Sun 03:00-05:00", "2026-03-29T05:00Z", false],
  ["Sun 03:00-05:00", "2026-03-30T03:00Z", false],
  ["Sun 03:00-05:00 Europe/Berlin", "2026-03-22T01:30Z", false],
  ["Sun 03:00-05:00 Europe/Berlin", "2026-03-29T01:30Z", true],
  ["saturday 23:00-1:00", "2026-03-29T00:30Z", true],
  ["Sun 23:00-01:00", "2026-03-29T00:30Z", false],
  ["Fri-Mon 03:00-05:00", "2026-03-29T04:00Z", true],
  ["Mon-Fri,Sat 03:00-05:00", "2026-03-29T04:00Z", false],
  ["00:00-24:00", "2026-03-31T23:59Z", true],
] as const)("%s is open at %s: %s", ([text, time, isOpen]) => {
  expect(isWindowOpen(parseRebootWindow(text), Date.parse(time) as InstantMs)).toBe(isOpen);
});

test.for([
  ["Sun", "expected [DAYS] HH:MM-HH:MM"],
  ["Sun 03:60-05:00", "expected [DAYS] HH:MM-HH:MM"],
  ["Sun 24:00-25:00", "from 00:00 to 24:00"],
  ["Sun 03:00-03:00", "ends when it begins"],
  ["Sunn 03:00-05:00", "expected days"],
  ["Mon-Tue-Wed 03:00-05:00", "expected days"],
  ["Sun, 03:00-05:00", "expected days"],
  ["Sun 03:00-05:00 Europe/Atlantis", "expected a time zone"],
  [`${"Sun,".repeat(100_000)}Sun 03:00-05:00`, "expected [DAYS]"],
] as const)("%# an invalid window is refused with the reason", ([text, reason]) => {
  expect(() => parseRebootWindow(text)).toThrow(reason);
});
