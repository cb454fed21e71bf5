import { expect, test } from "vitest";
import {
  UsageHistory,
  usageRetentionMs,
  usageSampleIntervalMs,
  usageTasksMax,
} from "./task-usage.ts";

/** Returns a reading of a task that uses half a CPU. */
const reading = (taskId: string, atMs: number, serviceId = "web") => ({
  taskId,
  serviceId,
  atMs,
  cpuNs: atMs * 0.5e6,
  memoryBytes: 4096,
});

test("keeps one hour of samples, and forgets a task an hour after its last reading", () => {
  const history = new UsageHistory();
  const end = 2 * usageRetentionMs;
  for (let atMs = 0; atMs <= end; atMs += usageSampleIntervalMs) history.record(reading("a", atMs));
  const samples = history.read("web", end)[0]?.Samples;
  expect([samples?.length, samples?.at(-1)]).toEqual([240, [end, 0.5, 4096]]);
  expect(history.read("other", end)).toEqual([]);
  history.expire(end + usageRetentionMs + 1);
  expect(history.read("web", end)).toEqual([]);
});

test("evicts the task with the oldest reading", () => {
  const history = new UsageHistory();
  for (const atMs of [0, 1_000]) history.record(reading("finished", atMs, "old"));
  for (let index = 1; index < usageTasksMax; index += 1)
    history.record(reading(`t${index}`, 2_000));
  expect(history.read("old", 2_000)).toHaveLength(1);
  history.record(reading("last", 2_000));
  expect(history.read("old", 2_000)).toEqual([]);
});
