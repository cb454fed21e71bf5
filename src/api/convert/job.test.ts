// Tests that the JSON of a job's service and tasks lets the Docker CLI follow its progress.
import { expect, test } from "vitest";
import { aService, aStatus, aTask, instant } from "../../model/testing/rows.ts";
import { writeService } from "./service.ts";
import { serializeTask } from "./task.ts";

test("a service reports its current job iteration", () => {
  const written = (iteration: number, startedAt: number | null) =>
    writeService(
      aService("s", {
        job: { iteration, startedAt: startedAt === null ? null : instant(startedAt) },
      }),
    );
  expect(written(0, 0)).toMatchObject({
    JobStatus: { JobIteration: {}, LastExecution: "1970-01-01T00:00:00Z" },
  });
  expect(written(2, null)).toMatchObject({
    JobStatus: { JobIteration: { Index: 2 }, LastExecution: "0001-01-01T00:00:00Z" },
  });
  expect(writeService(aService("s"))).not.toHaveProperty("JobStatus");
});

test.each([
  [{ slot: 1 }, { DesiredState: "complete", JobIteration: {} }],
  [
    { slot: 3, jobIteration: 4 },
    { Slot: 2, JobIteration: { Index: 4 } },
  ],
  [{ desired: "shutdown", status: aStatus({ state: "complete" }) }, { DesiredState: "complete" }],
  [{ desired: "shutdown", status: aStatus({ state: "failed" }) }, { DesiredState: "shutdown" }],
  [{ desired: "ready" }, { DesiredState: "ready" }],
  [{ desired: "remove", status: aStatus({ state: "complete" }) }, { DesiredState: "remove" }],
] as const)("a job task %j is reported with %j", (row, shown) => {
  const task = aTask("t", { jobIteration: 0, ...row });
  const text = serializeTask(task, new Map());
  expect(JSON.parse(text)).toMatchObject(shown);
});

test("the first slot of a job is 0, which Docker omits", () => {
  const text = serializeTask(aTask("t", { slot: 1, jobIteration: 0 }), new Map());
  expect(JSON.parse(text)).not.toHaveProperty("Slot");
});
