/** Explains placement decisions, as a one-line summary and for each node. */
import { type Candidate, createCandidate, getNodeOrder, reservedShare } from "./candidate.ts";
import { filters, findRejectingFilter } from "./filters.ts";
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
 * Returns a message such as "no suitable node (scheduling constraints not satisfied on 2 nodes;
 * insufficient resources on 1 node)".
 */
export function noSuitableNode(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): string {
  const refusals = summarizeRejections(requirements, candidates);
  return refusals === "" ? "no suitable node" : `no suitable node (${refusals})`;
}

/**
 * Summarizes how many nodes each filter rejects, starting with the highest count. Each node counts
 * only for its first failing filter.
 */
export function summarizeRejections(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): string {
  const counts = new Map<string, number>();
  for (const candidate of candidates) {
    const rejectingFilter = findRejectingFilter(requirements, candidate);
    if (rejectingFilter !== null)
      counts.set(rejectingFilter.name, (counts.get(rejectingFilter.name) ?? 0) + 1);
  }
  return filters
    .map((filter) => ({ filter, nodes: counts.get(filter.name) ?? 0 }))
    .filter(({ nodes }) => nodes > 0)
    .sort((a, b) => b.nodes - a.nodes)
    .map(({ filter, nodes }) => filter.explain(nodes, requirements))
    .join("; ");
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
    .sort((a, b) => (order(a, b) ? -1 : 1));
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
  return {
    ...nodeIdentity(candidate),
    fits: true,
    filter: null,
    reason: `fits, rank ${position + 1} of ${total}: ${reserved}${candidate.serviceTasks} other tasks of this service, ${candidate.activeTasks} other tasks in all${failures}`,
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
