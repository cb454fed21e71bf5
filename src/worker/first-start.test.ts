import { expect, test } from "vitest";
import type { TaskExit } from "./executor.ts";
import { type FirstStartOptions, findUnfinishedVolumes, waitUntilHealthy } from "./first-start.ts";
import { FakeClock } from "./testing/fake-clock.ts";

test.each([
  ["a new volume that it fills", ["db"], true, "healthy", true],
  ["a new volume that it fills until it exits", ["db"], true, "exited", false],
  ["a new volume that it does not write", ["db"], false, "healthy", false],
  ["a volume that had data", undefined, true, "healthy", false],
])("an unhealthy task on %s", async (_name, emptyVolumes, isWritten, end, expected) => {
  const clock = new FakeClock();
  const states = ["unhealthy", "unhealthy", end];
  const get = async () => {
    const state = states.shift();
    const [running, status] = state === "exited" ? [state, "unhealthy"] : ["running", state];
    return { state: running, health: { status }, startedAt: 0, volumeUse: { emptyVolumes } };
  };
  const volumeContent = { isWrittenSince: async () => isWritten };
  const options = { engine: { get, waitUntilHealthKnown: get }, volumeContent, clock };
  const reports: unknown[] = [];
  const result = waitUntilHealthy(
    options as unknown as FirstStartOptions,
    "id",
    (...report) => reports.push(report),
    new AbortController().signal,
  );
  await clock.advance(5_000);
  expect(await result).toBe(expected);
  expect(reports.at(-1)).toEqual(emptyVolumes && isWritten ? [["db"], true] : undefined);
});

test.each([
  ["starting", 137, 3_600_000, true],
  ["running", 3, 5_000, true],
  ["running", 137, 5_000, false],
  ["running", 3, 3_600_000, false],
] as const)(
  "a %s task that exits with %d after %d ms leaves its volume unfinished: %s",
  (state, exitCode, finishedAt, expected) => {
    const exit = { exitCode, finishedAt, oomKilled: false } as TaskExit;
    const status = findUnfinishedVolumes({ names: ["db"], startedAt: 0 }, exit, state);
    expect(status).toEqual(expected ? { newVolumes: ["db"] } : {});
  },
);
