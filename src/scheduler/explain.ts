/** Explains placement decisions, as a one-line summary and for each node. */
import { isAvoided } from "../model/node-conditions.ts";
import {
  nodeBlockedError,
  noSuitableNodeError,
  type TaskError,
  taskError,
} from "../model/task-reason.ts";
import { type Candidate, createCandidate, getNodeOrder, reservedShare } from "./candidate.ts";
import { conditionFilter, describeConditions } from "./condition-filter.ts";
import { filters, findRejectingFilter, type NodeFilter } from "./filters.ts";
import type { NodeView } from "./node-view.ts";
import { type TaskRequirements, taskRequirements } from "./task-requirements.ts";

/** Whether one node can run a task, for `shoal service explain`. */
export interface NodeVerdict {
  readonly nodeId: string;
  readonly nodeName: string;
  readonly fits: boolean;
  /** The filter that rejects the node, or null if the task fits. */
  readonly filter: string | null;
  /** The reason for the rejection, or the node's rank among the suitable nodes. */
  readonly reason: string;
}

/**
 * Returns an error such as "no suitable node (scheduling constraints not satisfied on 2 nodes;
 * insufficient resources on 1 node)".
 */
export function noSuitableNode(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): TaskError {
  return noSuitableNodeError(summarizeRejections(requirements, candidates));
}

/**
 * Summarizes how many nodes each filter rejects, starting with the highest count. Each node counts
 * only for its first failing filter.
 */
export function summarizeRejections(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): TaskError {
  const byFilter = new Map<NodeFilter, Candidate[]>(filters.map((filter) => [filter, []]));
  for (const candidate of candidates) {
    const filter = findRejectingFilter(requirements, candidate);
    if (filter !== null) byFilter.get(filter)?.push(candidate);
  }
  const summary = [...byFilter]
    .filter(([, rejected]) => rejected.length > 0)
    .sort(([, a], [, b]) => b.length - a.length)
    .map(([filter, rejected]) => filter.explain(rejected.length, requirements, rejected))
    .join("; ");
  return byFilter.get(conditionFilter)?.length ? nodeBlockedError(summary) : taskError(summary);
}

/**
 * Returns a verdict for every node. Suitable nodes come first, by rank, followed by rejected nodes,
 * by ID. The views must not include the task itself.
 */
export function explainNodes(
  task: Parameters<typeof taskRequirements>[0],
  views: readonly NodeView[],
): readonly NodeVerdict[] {
  const requirements = taskRequirements(task);
  const order = getNodeOrder(requirements);
  const candidates = views.map((view) => createCandidate(view, requirements));
  const fitting = candidates
    .filter((candidate) => findRejectingFilter(requirements, candidate) === null)
    .sort(
      (a, b) => Number(isAvoided(a.node)) - Number(isAvoided(b.node)) || (order(a, b) ? -1 : 1),
    );
  const rejected = candidates
    .filter((candidate) => findRejectingFilter(requirements, candidate) !== null)
    .sort((a, b) => (a.node.id < b.node.id ? -1 : 1));
  return [
    ...fitting.map((candidate, position) =>
      suitableVerdict(candidate, position, fitting.length, requirements.affinity.binpack),
    ),
    ...rejected.map((candidate) => rejectedVerdict(requirements, candidate)),
  ];
}

function suitableVerdict(
  candidate: Candidate,
  position: number,
  total: number,
  binpack: boolean,
): NodeVerdict {
  const reserved = binpack ? `${Math.round(100 * reservedShare(candidate))} % reserved, ` : "";
  const failures = candidate.failures === 0 ? "" : `, ${candidate.failures} recent failures`;
  const avoided = isAvoided(candidate.node) ? `; avoided for ${describeConditions(candidate)}` : "";
  return {
    ...nodeIdentity(candidate),
    fits: true,
    filter: null,
    reason: `fits, rank ${position + 1} of ${total}: ${reserved}${candidate.serviceTasks} other tasks of this service, ${candidate.activeTasks} other tasks in all${failures}${avoided}`,
  };
}

function rejectedVerdict(requirements: TaskRequirements, candidate: Candidate): NodeVerdict {
  const filter = findRejectingFilter(requirements, candidate);
  return {
    ...nodeIdentity(candidate),
    fits: false,
    filter: filter?.name ?? null,
    reason: filter?.rejectionReason(requirements, candidate) ?? "",
  };
}

function nodeIdentity({ node }: Candidate): { readonly nodeId: string; readonly nodeName: string } {
  return { nodeId: node.id, nodeName: node.description?.hostname ?? node.id };
}
