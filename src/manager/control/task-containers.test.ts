/** Checks that a container reference resolves to exactly one task or fails with an explanation. */
import { expect, test } from "vitest";
import type { Task } from "../../model/task.ts";
import { tableIndexes } from "../../store/indexes.ts";
import type { View } from "../../store/types.ts";
import { findTaskByContainer } from "./task-containers.ts";

function task(
  id: string,
  slot: number,
  containerId: string | null,
  state: string,
  over: Partial<Task> = {},
): Task {
  const at = { serviceName: "web", slot, nodeId: "n1", meta: { createdAt: Number(id.slice(1)) } };
  return {
    id,
    ...at,
    desired: "running",
    status: { containerId, state },
    ...over,
  } as unknown as Task;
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
  task("t9", 5, "d099", "running", { nodeId: "lost", desired: "shutdown" }),
  task("t10", 5, "d110", "running"),
  task("t11", 6, "d211", "running", { desired: "shutdown" }),
  task("t12", 6, "d312", "running"),
  task("t13", 7, "d413", "running", { nodeId: "lost", desired: "shutdown" }),
  task("t14", 7, "d514", "failed"),
  task("t15", 8, "d615", "running", { nodeId: "lost", desired: "shutdown" }),
  task("t16", 8, null, "pending", { nodeId: null }),
  task("t17", 9, "d717", "running", { desired: "shutdown" }),
  task("t18", 9, null, "assigned"),
];
const getNode = (id: string) => ({ state: id === "lost" ? "down" : "ready" });
const by = (index: "container" | "service-name", value: string) =>
  tasks.filter((row) => tableIndexes.tasks[index].indexValues(row).includes(value));
const view = { table: () => ({ by, get: getNode }) } as unknown as View;

test.each<[string, string | null]>([
  ["aa11", "t1"],
  ["ab", "t2"],
  ["/web.1.t1", "t1"],
  ["web.1", "t2"],
  ["web.2", "t4"],
  ["web.4", "t7"],
  ["web.5", "t10"],
  ["web.6", "t12"],
  ["web.7", "t14"],
  ["web.8", "t15"],
  ["web.9", "t17"],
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
