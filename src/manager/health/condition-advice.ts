/** Advises what to do about a service that waits for a node with a condition. */

import { command, joinAdvice, type Message, say } from "../../lib/advice.ts";
import {
  conditionsOf,
  isBlocked,
  listKinds,
  waitsForBlockedNode,
} from "../../model/node-conditions.ts";
import { nodeName } from "../common/lookup.ts";
import { taskVolumes } from "../common/task-volumes.ts";
import type { VerdictContext } from "../hooks.ts";
import { hooksOf } from "../hooks.ts";
import type { TaskSurvey } from "./task-survey.ts";

/** The advice if the service does not wait for one particular node. */
const conditionAdvice = say`The service continues by itself when the condition ends. An admin sees its cause in ${command("info")} on a manager.`;

export function adviseOnCondition(
  { blocked, awaitedNode }: TaskSurvey,
  context: VerdictContext,
): Message {
  const { view } = context;
  const nodeId =
    blocked !== null && waitsForBlockedNode(blocked)
      ? (blocked.nodeId ?? taskVolumes(blocked, view)[0]?.nodeId ?? blocked.data?.nodeId)
      : awaitedNode?.id;
  const node = view.table("nodes").get(nodeId ?? "");
  if (node === undefined || !isBlocked(node)) return conditionAdvice;
  const name = nodeName(view, node.id);
  const advice = say`Node ${name} has the condition ${listKinds(conditionsOf(node))}. ${conditionAdvice}`;
  const hooks = node.state === "ready" ? hooksOf(view, "verdicts") : [];
  return joinAdvice(
    [advice, ...hooks.flatMap((one) => one.adviseOnBlockedNode?.(node.id, context) ?? [])],
    " ",
  );
}
