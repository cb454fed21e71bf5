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

const inStack = (stack: string) => ({ "com.docker.stack.namespace": stack });

test.for([
  ["a managed volume", "start", {}, "shutdown", true],
  ["an ordinary volume of a removed service of its stack", "prepare", inStack("a"), "remove", true],
  ["an ordinary volume of another stack", "prepare", inStack("b"), "remove", false],
  ["an ordinary volume of a service that is updated", "prepare", inStack("a"), "shutdown", false],
] as const)("under another service name, %s", ([, step, serviceLabels, desired, waits]) => {
  const names = { serviceId: "old-service", serviceName: "old-name" };
  const task = { ...createTask("old", 1), ...names, serviceLabels, desired };
  const other = { task, status: { state: "running" } as TaskStatus, isStopping: true };
  const renamed = { ...createTask("new", 1), serviceLabels: inStack("a") };
  expect(findHandoverReason(renamed, step, [other])).toBe(
    waits ? "waiting for task old to release volume db-1" : null,
  );
});

test("a task waits for a writer whose stop the managers are holding back", () => {
  const task = { ...createTask("old", 1), desired: "running", desiredNext: "remove" } as const;
  const other = { task, status: { state: "running" } as TaskStatus, isStopping: false };
  expect(findHandoverReason(createTask("new", 1), "start", [other])).toBe(
    "waiting for task old to release volume db-1",
  );
});
