/**
 * The conditions of a node that is alive but cannot work well. A node reports them in its
 * description. See docs/reference/node-conditions.md.
 */
import { command, getText, type Message, mapText, say } from "../lib/advice.ts";
import type { ConditionEffect, Node, NodeCondition } from "./node.ts";
import type { Task } from "./task.ts";
import { cannotStartTasks, involvesBlockedNode } from "./task-reason.ts";
import { isBefore } from "./task-state.ts";

/** The effects, weakest first. */
export const conditionEffects: readonly ConditionEffect[] = ["warn", "avoid", "block"];

export const conditionKinds = [
  "disk-filling",
  "disk-low",
  "disk-full",
  "inodes",
  "read-only-disk",
  "slow-disk",
  "memory-pressure",
  "process-ids",
  "clock-offset",
  "dead-mount",
  "mesh",
] as const;
export type ConditionKind = (typeof conditionKinds)[number];

const remedies: Readonly<Record<ConditionKind, Message>> = {
  "disk-filling": say`Run ${command("node df")} on a manager to see what uses the disk.`,
  "disk-low": say`Run ${command("node df")} on a manager to see what uses the disk.`,
  "disk-full": say`Run ${command("node df")} on a manager to see what uses the disk.`,
  inodes: "Remove files from the file system of the data root.",
  "read-only-disk": "Read the node's kernel log, and repair or replace the disk.",
  "slow-disk": "Check the disk's health and the processes that write to it.",
  "memory-pressure": "Set memory limits and reservations, or add memory.",
  "process-ids": "Stop what creates the processes, and limit services with --limit-pids.",
  "clock-offset": "Synchronize the node's clock with NTP.",
  "dead-mount": "The tasks that use it wait. Restore its server or device, or unmount it.",
  mesh: say`Run ${command("network doctor")} on a manager.`,
};
const effectTexts: Readonly<Record<ConditionEffect, string>> = {
  warn: "",
  avoid: "The node gets only tasks that fit nowhere else.",
  block: "The node gets no new tasks, and its running tasks stay.",
};

const noConditions: readonly NodeCondition[] = [];
type Described = Pick<Node, "description"> | undefined;

export function conditionsOf(node: Described): readonly NodeCondition[] {
  return node?.description?.conditions ?? noConditions;
}

/** Returns the conditions of a node that is ready. Those of any other node may be outdated. */
export function currentConditions(node: Node): readonly NodeCondition[] {
  return node.state === "ready" ? conditionsOf(node) : noConditions;
}

export function isBlocked(node: Described): boolean {
  return conditionsOf(node).some(({ effect }) => effect === "block");
}

/** Returns true if the node is avoided or blocked. */
export function isAvoided(node: Described): boolean {
  return conditionsOf(node).some(({ effect }) => effect !== "warn");
}

/** Lists the conditions that have the strongest effect, such as "disk-full, slow-disk". */
export function listKinds(conditions: readonly NodeCondition[]): string {
  const strongest = conditionEffects.findLast((effect) =>
    conditions.some((condition) => condition.effect === effect),
  );
  return conditions.flatMap(({ kind, effect }) => (effect === strongest ? kind : [])).join(", ");
}

/** Returns a text such as "node w1 cannot start tasks (disk-full)", which any user may read. */
export function describeBlocked(node: Node): string {
  const name = node.description?.hostname ?? node.id;
  return `${cannotStartTasks(`node ${name}`)} (${listKinds(conditionsOf(node))})`;
}

/** Returns a text such as "disk-full: the disk has 0 B of 600 MB free; the largest use is …". */
export function describeCondition({ kind, message, cause }: NodeCondition): string {
  if (cause === undefined) return `${kind}: ${message}`;
  return `${kind}: ${message}; ${kind === "dead-mount" ? "it" : "the largest use"} is ${cause}`;
}

/** Returns an empty string for a condition of a later release. */
export function findRemedy({ kind }: NodeCondition): Message {
  return Object.hasOwn(remedies, kind) ? remedies[kind as ConditionKind] : "";
}

/** Returns the condition's effect and its remedy. */
export function adviseOnNodeCondition(condition: NodeCondition): Message {
  const advice = say`${effectTexts[condition.effect]} ${findRemedy(condition)}`;
  return mapText(advice, (text) => text.trim());
}

/** Returns the `docker info` warning for a condition. `subject` is "This node" or "Node NAME". */
export function conditionWarning(subject: string, condition: NodeCondition): string {
  const advice = getText(adviseOnNodeCondition(condition));
  return `WARNING: ${subject} has the condition ${describeCondition(condition)}.\n         ${advice}`;
}

/** Returns true if the task has not started because a node is blocked. */
export function waitsForBlockedNode({ status }: Pick<Task, "status">): boolean {
  return isBefore(status.state, "running") && involvesBlockedNode(status);
}

/** Returns the node without the causes of its conditions. */
export function withoutCauses(node: Node): Node {
  if (node.description?.conditions === undefined) return node;
  const conditions = node.description.conditions.map(
    ({ cause: _, filledBy: _id, ...rest }) => rest,
  );
  return { ...node, description: { ...node.description, conditions } };
}
