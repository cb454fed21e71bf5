import { expect, test } from "vitest";
import { runToCompletion } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import type { TaskState } from "../../model/task-state.ts";
import { aMount } from "../../model/testing/rows.ts";
import { buildSlot, type Slot } from "../common/slots.ts";
import { testService, testServiceSpec, testTask } from "../testing/rows.ts";
import { freeSlotNumbers, sortByKeepPriority } from "./scale.ts";

const service: Service = {
  ...testService("web", testServiceSpec()),
  specVersion: 1,
  meta: {
    version: 1,
    createdAt: 0 as Service["meta"]["createdAt"],
    updatedAt: 0 as Service["meta"]["updatedAt"],
  },
};
function task(slot: number, nodeId: string | null, state: TaskState): Task {
  const row = testTask(`t${slot}${nodeId}${state}`, service, { slot, nodeId });
  return { ...row, status: { ...row.status, state }, meta: service.meta };
}
const slot = (number: number, nodeId: string | null, state: TaskState = "running"): Slot =>
  buildSlot(String(number), [task(number, nodeId, state)]);
const listKept = (slots: readonly Slot[], spec: Service["spec"]) =>
  runToCompletion(sortByKeepPriority(slots, spec)).map(({ number }) => number);

test.each<[string, readonly Slot[], readonly number[]]>([
  ["higher numbers go first", [slot(3, "a"), slot(1, "a"), slot(2, "a")], [1, 2, 3]],
  ["the fullest node gives first", [slot(1, "a"), slot(2, "a"), slot(3, "b")], [1, 3, 2]],
  [
    "what does not run goes before what runs",
    [slot(1, "a", "assigned"), slot(2, "a"), slot(3, "b")],
    [2, 3, 1],
  ],
  [
    "a task that is starting on an empty node goes before any running task",
    [slot(1, "a"), slot(2, "a"), slot(3, "b", "starting")],
    [1, 2, 3],
  ],
  [
    "a slot that serves while its task is replaced stays longer than one that does not serve",
    [
      buildSlot("1", [task(1, "a", "running"), task(1, "b", "starting")]),
      slot(2, "b", "preparing"),
    ],
    [1, 2],
  ],
  [
    "a slot with two tasks goes before the other running slots",
    [
      slot(1, null, "new"),
      buildSlot("2", [task(2, "a", "running"), task(2, "b", "running")]),
      slot(3, "a"),
      slot(4, "a"),
    ],
    [3, 4, 2, 1],
  ],
])("the order in which slots are kept: %s", (_what, slots, expected) => {
  expect(listKept(slots, service.spec)).toEqual(expected);
});

test("replicas with the volumes of their image are kept by number, whether they run or not", () => {
  const { task } = service.spec;
  const source = "shop_image-volume.db.data-{{.Task.Slot}}";
  const mounts = [aMount({ kind: "volume", source, target: "/data" })];
  const spec = { ...service.spec, task: { ...task, container: { ...task.container, mounts } } };
  expect(listKept([slot(3, "b"), slot(2, "a"), slot(1, "a", "starting")], spec)).toEqual([1, 2, 3]);
});

test("free numbers fill the gaps from 1", () => {
  expect(freeSlotNumbers(new Set([1, 3]), 3)).toEqual([2, 4, 5]);
  expect(freeSlotNumbers(new Set(), 0)).toEqual([]);
});
