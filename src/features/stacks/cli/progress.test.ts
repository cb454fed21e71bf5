import { expect, test } from "vitest";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { computeProgress } from "./progress.ts";

const task = (Slot: number, Status: object = {}, DesiredState = "running") =>
  ({ Slot, DesiredState, Status: { State: "running", ...Status } }) as TaskJson;
const both = [task(1), task(2)];
const unready = task(2, { Err: "not ready: status 503" });
const ended = task(1, { State: "failed" }, "shutdown");
const endedInFuture = { ...ended, CreatedAt: "2099-01-01T00:00:00Z" };
const at = (minute: number, one: TaskJson) => ({
  ...one,
  CreatedAt: `2026-01-01T00:0${minute}:00Z`,
});
const crashed = task(1, { State: "failed", Err: "exit 1" }, "shutdown");
const previous = "open: 0 of 2 updated, 1 running the previous version";
const holds: Record<string, string> = {
  held: "update held",
  "held by a user": "update held by a user",
};

test.for<[string, "deploy" | "rollback", TaskJson[], TaskJson[], string]>([
  ["", "deploy", both, [], "done: 2 of 2 running"],
  ["", "deploy", [...both, endedInFuture], [], "done: 2 of 2 running"],
  ["updating", "deploy", [], both, "open: 0 of 2 updated, 2 running the previous version"],
  ["completed", "deploy", [task(1), unready], [], "open: 1 of 2 running: not ready: status 503"],
  ["updating", "deploy", [...both, task(3)], [], "open: 2 of 2 running"],
  ["held", "deploy", [task(3)], both, "done: update held"],
  ["held by a user", "deploy", [task(1)], [task(2)], "failed: update held by a user"],
  ["held by a user", "rollback", [task(1)], [task(2)], "failed: update held by a user"],
  ["rollback_completed", "deploy", both, [], "failed: rollback_completed"],
  ["held", "rollback", [task(3)], both, "open: update held"],
  ["rollback_started", "rollback", both, [], "open: 2 of 2 running"],
  [
    "rollback_started",
    "rollback",
    [ended],
    both,
    "open: 0 of 2 updated, 2 running the previous version",
  ],
  ["rollback_started", "rollback", [at(1, crashed)], [at(2, task(1))], previous],
  ["rollback_started", "rollback", [at(3, crashed)], [at(2, task(1))], `${previous}: exit 1`],
  ["rollback_paused", "rollback", both, [], "failed: rollback_paused"],
  ["rollback_completed", "rollback", both, [], "done: 2 of 2 running"],
])(
  "%# in the state '$0', the wait of a $1 has the expected progress",
  ([State, kind, tasks, outdated, expected]) => {
    const service = {
      ID: "a",
      Spec: { Mode: { Replicated: { Replicas: 2 } }, TaskTemplate: {} },
      UpdateStatus: State in holds ? { State: "updating", Message: holds[State] } : { State },
    } as ServiceJson;
    const goal = { acceptsHold: kind === "deploy", acceptsRollback: kind === "rollback" };
    const { state, text } = computeProgress(service, tasks, outdated, goal);
    expect(`${state}: ${text}`).toBe(expected);
  },
);

test("a task that has exited with code 0 ends the wait, but does not count as running", () => {
  const service = {
    ID: "a",
    Spec: {
      Mode: { Replicated: { Replicas: 2 } },
      TaskTemplate: { RestartPolicy: { Condition: "on-failure" } },
    },
  } as ServiceJson;
  const tasks = [task(1), task(2, { State: "complete" }, "shutdown")];
  const goal = { acceptsHold: true, acceptsRollback: false };
  expect(computeProgress(service, tasks, [], goal)).toMatchObject({
    state: "done",
    text: "1 of 2 running; 1 exited with code 0, and the restart policy does not restart that",
  });
});
