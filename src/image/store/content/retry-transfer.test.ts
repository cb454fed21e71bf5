import { expect, test } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { systemRandom } from "../../../io/host/system-random.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { retryTransfer, SourceBusy } from "./retry-transfer.ts";

const clock: Clock = {
  now: systemClock.now,
  wakeAt(_at, wake) {
    queueMicrotask(wake);
    return () => {};
  },
};

test.each([
  ["a source that fails", failure("unavailable", "no answer"), 5],
  ["a source that is busy", new SourceBusy("busy"), 180],
  ["a source without the blob", failure("not-found", "not here"), 1],
])("retries %s the expected number of times before failing", async (_what, error, times) => {
  let asked = 0;
  const options = { clock, random: systemRandom, signal: new AbortController().signal };
  const attempt = (): Promise<void> => {
    asked += 1;
    return Promise.reject(error);
  };
  const ignore = (): void => {};
  await expect(retryTransfer(options, ignore, () => 0, attempt)).rejects.toBe(error);
  expect(asked).toBe(times);
});
