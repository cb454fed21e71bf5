/** The filter that keeps tasks away from nodes with conditions. */
import { conditionsOf, describeBlocked, isAvoided, isBlocked } from "../model/node-conditions.ts";
import { cannotStartTasks } from "../model/task-reason.ts";
import type { Candidate } from "./candidate.ts";
import type { TaskRequirements } from "./task-requirements.ts";

/** A summary names at most this many nodes. */
const namedNodesMax = 3;

export const conditionFilter = {
  name: "condition",
  admits: ({ skipsAvoidedNodes }: TaskRequirements, { node }: Candidate): boolean =>
    skipsAvoidedNodes ? !isAvoided(node) : !isBlocked(node),
  explain: (count: number, _: TaskRequirements, rejected: readonly Candidate[]): string =>
    count > namedNodesMax
      ? cannotStartTasks(`${count} nodes`)
      : rejected.map(({ node }) => describeBlocked(node)).join("; "),
  rejectionReason: (_: TaskRequirements, candidate: Candidate): string =>
    describeConditions(candidate),
};

/** Lists the conditions that affect placement, without their causes, because users read the text. */
export function describeConditions({ node }: Candidate): string {
  return conditionsOf(node)
    .filter(({ effect }) => effect !== "warn")
    .map(({ kind, message }) => `${kind}: ${message}`)
    .join("; ");
}
