/** Checks that a container reference resolves to exactly one task or fails with an explanation. */
import { expect, test } from "vitest";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { findTaskByContainer } from "./task-containers.ts";

function task(id: string, slot: number, containerId: string | null, state: string): Task {
  const at = { serviceName: "web", slot, nodeId: "n1", meta: { createdAt: Number(id.slice(1)) } };
  return { id, ...at, status: { containerId, state } } as unknown as Task;
}
const tasks = [
  task("t1", 1, "aa11", "failed"),
  task("t2", 1, "ab22", "running"),
  task("t3", 2, "bb33", "failed"),
  task("t4", 2, "bc44", "complete"),
  task("t5", 3, "cc55", "running"),
  task("t6", 3, "cd66", "running"),
  task("t7", 4, null, "preparing"),
  task("t8", 0, "ee88", "running"),
];
const view = { table: () => ({ all: () => tasks }) } as unknown as View;

test.each<[string, string | null]>([
  ["aa11", "t1"],
  ["ab", "t2"],
  ["/web.1.t1", "t1"],
  ["web.1", "t2"],
  ["web.2", "t4"],
  ["web.4", "t7"],
  ["web.n1", "t8"],
  ["web", null],
  ["web.1.t", null],
  ["ff", null],
  ["", null],
])("%s resolves to %s", (reference, expected) => {
  expect(findTaskByContainer(view, reference)?.id ?? null).toBe(expected);
});

test("an ambiguous reference is rejected", () => {
  expect(() => findTaskByContainer(view, "a")).toThrow(
    "Multiple IDs found with provided prefix: a",
  );
  expect(() => findTaskByContainer(view, "web.3")).toThrow("specify one of web.3.t5, web.3.t6");
});
