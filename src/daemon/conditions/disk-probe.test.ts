import { expect, test } from "vitest";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { slowWriteMs } from "./assess.ts";
import { DiskProbe } from "./disk-probe.ts";

test.for([
  ["two slow writes are normal", [3, 3, 0], "---"],
  ["three slow writes in a row count", [3, 3, 3], "--s"],
  ["one very slow write counts", [38, 0], "ss"],
  ["a fast write among slow ones changes nothing", [3, 3, 3, 0, 3, 0], "--ssss"],
  ["a minute of fast writes ends it", [12, 0, 0, 0, 0, 0, 0], "ssssss-"],
] as const)("%s", async ([, durationsSeconds, expected]) => {
  let now = 0;
  let seconds = 0;
  const clock: Clock = { now: () => now as InstantMs, wakeAt: () => () => {} };
  const probe: DiskProbe = new DiskProbe("/data", clock, async () => {
    await Promise.resolve();
    now += seconds * 1_000;
    probe.tick(seconds * 1_000);
  });
  let states = "";
  for (seconds of durationsSeconds) {
    await probe.run();
    states += probe.result.durationMs >= slowWriteMs ? "s" : "-";
    now += 10_000;
  }
  expect(states).toBe(expected);
});
