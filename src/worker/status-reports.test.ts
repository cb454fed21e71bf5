import { expect, test } from "vitest";
import { after, type Clock, type InstantMs } from "../lib/clock.ts";
import type { TaskStatus } from "../model/task.ts";
import { isBefore } from "../model/task-state.ts";
import type { StatusReport } from "../wire/session.ts";
import { startBatchMs, statusBatchMs } from "./limits.ts";
import { StatusReports } from "./status-reports.ts";
import { FakeClock } from "./testing/fake-clock.ts";

function status(state: TaskStatus["state"]): TaskStatus {
  const at = 0 as InstantMs;
  const none = { error: null, exitCode: null, containerId: null, pid: 0, appliedAt: null };
  return { state, message: state, at, ...none };
}

test("a status recorded between the hello and welcome messages is sent when the session opens", () => {
  // The test fires the timers manually, and the fake session drops messages sent before the welcome
  // message.
  const timers: (() => void)[] = [];
  const clock: Clock = {
    now: () => 0 as InstantMs,
    wakeAt: (_at, callback) => {
      timers.push(callback);
      return () => {};
    },
  };
  let open = false;
  const sent: StatusReport[] = [];
  const reports = new StatusReports(clock, (updates) => {
    if (open) sent.push(...updates);
  });
  reports.put("t", status("running"));
  expect(reports.snapshotForHello()).toEqual([{ taskId: "t", status: status("running") }]);
  reports.put("t", status("shutdown"));
  for (const fire of timers.splice(0)) fire();
  expect(sent).toEqual([]);
  open = true;
  reports.onSessionStarted();
  expect(sent).toEqual([{ taskId: "t", status: status("shutdown") }]);
  // The acknowledgement of the hello message does not acknowledge the later status.
  reports.stored(["t"]);
  for (const fire of timers.splice(0)) fire();
  expect(sent.at(-1)?.status.state).toBe("shutdown");
});

test.each<[string, readonly (readonly [number, TaskStatus["state"]])[], readonly string[]]>([
  [
    "sends a single report for a task that starts quickly",
    [
      [0, "preparing"],
      [20, "starting"],
      [40, "running"],
    ],
    ["running at 41"],
  ],
  [
    "reports a step that takes a long time",
    [
      [0, "accepted"],
      [1, "preparing"],
      [1_400, "running"],
    ],
    ["preparing at 1000", "running at 1401"],
  ],
  [
    "reports a failure without delay",
    [
      [0, "preparing"],
      [10, "rejected"],
    ],
    ["rejected at 11"],
  ],
])("%s", async (_name, steps, expected) => {
  const clock = new FakeClock();
  const sent: string[] = [];
  const began = clock.now();
  const reports = new StatusReports(clock, (updates) => {
    for (const update of updates) sent.push(`${update.status.state} at ${clock.now() - began}`);
  });
  for (const [atMs, state] of steps) {
    clock.wakeAt(after(began, atMs), () =>
      reports.put("t", status(state), isBefore(state, "running")),
    );
  }
  await clock.advance(1_500);
  expect(sent).toEqual(expected);
});

test("running tasks share a message while others start, and the last one does not wait", async () => {
  const clock = new FakeClock();
  const messages: string[] = [];
  const reports = new StatusReports(clock, (updates) =>
    messages.push(updates.map(({ taskId }) => taskId).join()),
  );
  for (const id of ["a", "b", "c"]) reports.put(id, status("starting"), true);
  reports.put("a", status("running"));
  await clock.advance(startBatchMs - 1);
  reports.put("b", status("running"));
  await clock.advance(1);
  expect(messages).toEqual(["a,b"]);
  reports.put("c", status("running"));
  await clock.advance(statusBatchMs);
  expect(messages).toEqual(["a,b", "c"]);
});
