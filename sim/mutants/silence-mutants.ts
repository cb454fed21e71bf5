/**
 * Mutants in the handling of silent nodes. The checkers must catch each one in the `silence`
 * scenario.
 */
import type { Mutant } from "./mutants.ts";

export interface SilenceMutant extends Mutant {
  /** A substring of the violation that the expected checker reports. */
  readonly violation: string;
}

const stopRule = "a healthy container is stopped only if another runs in its place";
const dataRule = "no task leaves its data within the wait";

export const silenceMutants: readonly SilenceMutant[] = [
  {
    name: "silent-task-is-stopped",
    pitfall: stopRule,
    what: "the task of a silent node is stopped permanently",
    file: "src/manager/orchestrator/suspension.ts",
    find: 'if (!isSilent(node) || isBefore(task.status.state, "assigned")) {',
    replace: "if (true) {",
    violation: "no other runs in its place",
  },
  {
    name: "replacement-always-wins",
    firstSeed: 5,
    pitfall: stopRule,
    what: "a replacement wins although the node returned within its grace period",
    file: "src/manager/orchestrator/suspension.ts",
    find: "if (original.suspension?.isOverdue === true || isDrained) return true;",
    replace: "return true;",
    violation: "within its grace",
  },
  {
    name: "node-is-told-to-stop",
    firstSeed: 2,
    pitfall: stopRule,
    what: "a returning node is instructed to stop its suspended tasks",
    file: "src/manager/dispatcher/assignments.ts",
    find: "if (!isSuspended(task)) return task.desired;",
    replace: "return task.desired;",
    violation: "no manager decided that",
  },
  {
    name: "data-node-is-not-preferred",
    pitfall: dataRule,
    what: "the scheduler ignores which node has a task's data",
    file: "src/scheduler/place.ts",
    find: "const nodeId = task.data?.nodeId ?? task.lastNodeId;",
    replace: "const nodeId = task.lastNodeId;",
    violation: "which has its data",
  },
  {
    name: "no-wait-for-data",
    firstSeed: 2,
    pitfall: dataRule,
    what: "a task does not wait for the silent node that has its data",
    file: "src/manager/placement/holds.ts",
    find: "if (isDownFor(node, waitMs)) return null;",
    replace: "return null;",
    violation: "which has its data",
  },
  {
    name: "silence-on-the-wall-clock",
    firstSeed: 5,
    pitfall: dataRule,
    what: "the length of a silence is measured on the wall clock",
    file: "src/manager/silence-controller.ts",
    find: "const clock = monotonic(wallClock);",
    replace: "const clock = wallClock;",
    violation: "within",
  },
];
