/** Finds the task that explains a failure whose record names none. */
import { expect, test } from "vitest";
import { findCulprit } from "./failure.ts";
import type { StackState } from "./stack-state.ts";
import type { Wait } from "./wait-context.ts";

const since = "2030-01-01T01:00:00Z";
const recorded = { Message: "its tasks do not keep running", Service: "st_web", Task: null };
const state = { services: [{ Spec: { Name: "st_web" } }] } as unknown as StackState;
const crash = (ExitCode: number) => ({
  ID: "crashed",
  Status: { State: "failed", Err: "boom", ContainerStatus: { ExitCode } },
});
const running = (Timestamp: string) => ({ ID: "next", Status: { State: "running", Timestamp } });

test.each([
  ["the last crash", [crash(3), running(since)], { id: "crashed", exitCode: 3 }],
  ["no exit code if the task has never started", [crash(0)], { id: "crashed", exitCode: null }],
  ["no task if the service had recovered", [crash(3), running("2030-01-01T00:00:00Z")], undefined],
])("a record without a task gives %s", async (_, tasks, expected) => {
  const engine = () => ({ stream: () => Promise.reject(new Error("no logs")) });
  const cli = { engine, signal: new AbortController().signal };
  const wait = { cli, follower: { readTasks: async () => tasks } } as unknown as Wait;
  expect((await findCulprit(wait, state, recorded, since))?.task).toEqual(expected);
});
