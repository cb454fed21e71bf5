import { expect, test } from "vitest";
import type { TaskStatus } from "../model/task.ts";
import { anAssignedTask } from "./testing/fakes.ts";
import { findHandoverReason } from "./volume-handover.ts";

function createTask(id: string, slot: number) {
  const task = anAssignedTask(id);
  const mount = {
    kind: "volume",
    source: "db-{{.Task.Slot}}",
    target: "/data",
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: null,
  } as const;
  const spec = { ...task.spec, container: { ...task.spec.container, mounts: [mount] } };
  return { ...task, slot, spec, volumes: [{ name: `db-${slot}`, copyId: "copy" }] };
}

test.for([
  ["waits for a stopping task", 1, "running", true, "waiting for task old to release volume db-1"],
  ["does not wait for a stopped task", 1, "shutdown", true, null],
  ["does not wait for a task that keeps running", 1, "running", false, null],
  ["does not wait for a task with another volume", 2, "running", true, null],
] as const)("a task with a managed volume %s", ([, slot, state, isStopping, reason]) => {
  const other = { task: createTask("old", slot), status: { state } as TaskStatus, isStopping };
  expect(findHandoverReason(createTask("new", 1), "start", [other])).toBe(reason);
});
