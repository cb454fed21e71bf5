// Checks that a task on an encrypted network is placed only on nodes that support encryption, and
// that a pending task reports the reason.
import { expect, test } from "vitest";
import type { Node } from "../model/node.ts";
import { aDescription, aNode, aStatus, aTask, instant } from "../model/testing/rows.ts";
import { explainNodes } from "./explain.ts";
import { buildNodeView, type NodeView } from "./node-view.ts";
import { schedule } from "./place.ts";

const viewOf = (node: Node): NodeView => buildNodeView(node, [], instant(1_000));

test("a task of an encrypted network waits for a node that can encrypt", () => {
  const attachments = [
    {
      networkId: "enc",
      address: "10.0.9.2",
      prefixLength: 24,
      mac: "02:42:0a:00:09:02",
      aliases: [],
      encrypted: true as const,
    },
  ];
  const status = aStatus({ state: "pending" });
  const task = aTask("t", { status, attachments });
  const able = aNode("b", { description: aDescription({ encryptionProblem: null }) });
  const unable = aNode("a", { description: aDescription({ encryptionProblem: "it has no ESP" }) });
  const nodes = [viewOf(unable), viewOf(aNode("c"))];
  expect(schedule([task], nodes).unplaced).toMatchObject([
    {
      taskId: "t",
      error: "no suitable node (encrypted networks not supported on 2 nodes)",
    },
  ]);
  expect(explainNodes(task, nodes).map(({ reason }) => reason)).toEqual([
    "it has an encrypted network, and it has no ESP",
    "it has an encrypted network, and the node runs an earlier release",
  ]);
  const other = aTask("u", { status, serviceId: "other" });
  expect(schedule([task, other], [...nodes, viewOf(able)]).placements).toMatchObject([
    { taskId: "t", nodeId: "b" },
    { taskId: "u", nodeId: "a" },
  ]);
});
