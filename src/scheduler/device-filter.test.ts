// Checks the placement of tasks that reserve CDI devices or name a runtime.
import { expect, test } from "vitest";
import { listAssignedDevices, toResource } from "../model/device-reservations.ts";
import { currentLevel, featureLevels } from "../model/feature-level.ts";
import type { NodeDescription } from "../model/node.ts";
import type { NodeDevice } from "../model/resources.ts";
import type { Task } from "../model/task.ts";
import * as rows from "../model/testing/rows.ts";
import { explainNodes } from "./explain.ts";
import { buildNodeView } from "./node-view.ts";
import { schedule } from "./place.ts";

const gpu = (name: string, ...aliases: string[]): NodeDevice => ({
  kind: "nvidia.com/gpu",
  name,
  aliases,
});
const [a, b] = [gpu("GPU-a", "0"), gpu("GPU-b", "1")];

function view(fields: Partial<NodeDescription>, tasks: readonly Task[] = []) {
  const description = rows.aDescription({ featureLevel: currentLevel, ...fields });
  return buildNodeView(rows.aNode("n", { description }), tasks, rows.instant(0));
}
const reserving = (text: string, id = "t", serviceId = text) =>
  rows.aTask(id, { serviceId, nodeId: null, serviceLabels: { "shoal.reserve-devices": text } });
function holding(device: NodeDevice): Task {
  const task = rows.aTask("holder", { nodeId: "n", genericResources: [toResource(device)] });
  return { ...task, status: { ...task.status, state: "running" } };
}
function place(tasks: readonly Task[], node = view({ devices: [a, b] })) {
  return schedule(tasks, [node]).placements.map(({ genericResources }) =>
    listAssignedDevices(genericResources).join().replaceAll("nvidia.com/gpu=", ""),
  );
}

test.each([
  [
    ["gpu:1", "gpu:1", "gpu:1"],
    ["GPU-a", "GPU-b"],
  ],
  [
    ["gpu=1", "nvidia.com/gpu=GPU-b", "gpu:1"],
    ["GPU-b", "GPU-a"],
  ],
  [["gpu=all", "gpu:1"], ["GPU-a,GPU-b"]],
  [["gpu:1", "gpu=all"], ["GPU-a"]],
  [["gpu:1,gpu=0"], ["GPU-a,GPU-b"]],
  [["gpu:2,gpu=0"], []],
])("tasks that reserve %j get %j", (texts, expected) => {
  expect(place(texts.map((text, index) => reserving(text, `t${index}`)))).toEqual(expected);
});

test("a device stays taken when its assigned name becomes an alias", () => {
  const node = view({ devices: [a, b] }, [holding(gpu("0"))]);
  expect(place([reserving("gpu:1", "x"), reserving("gpu:1", "y")], node)).toEqual(["GPU-b"]);
});

test.each([
  ["gpu:2", "it reserves 2 gpu, 1 of 2 are free"],
  ["gpu=0", "it reserves gpu=0, which another task is using"],
  ["gpu=7", "it reserves gpu=7, which the node does not have"],
  [
    "amd.com/gpu:1",
    "it reserves amd.com/gpu, and the node's CDI specifications have no such device",
  ],
])("a task that reserves %s is told why it does not fit", (text, reason) => {
  const node = view({ devices: [a, b] }, [holding(a)]);
  expect(explainNodes(reserving(text), [node])).toMatchObject([{ filter: "devices", reason }]);
});

test.each([
  ["runc", {}, null],
  ["crun", { runtimes: ["crun"] }, null],
  ["crun", { runtimes: ["runsc"] }, "runtime"],
  ["runc", { featureLevel: featureLevels.teams }, "release"],
])("a task with the runtime %s on a node with %j is rejected by %s", (runtime, fields, filter) => {
  const task = rows.aTask("t", { serviceLabels: { "shoal.runtime": runtime } });
  expect(explainNodes(task, [view(fields)])).toMatchObject([{ filter }]);
});
