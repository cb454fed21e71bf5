/** Why a task is not on a node: in one line for all nodes, and node by node. */
import { type Candidate, createCandidate, orderFor, reservedShare } from "./candidate.ts";
import { filters, refusingFilter } from "./filters.ts";
import type { NodeView } from "./node-view.ts";
import { requirementsOf, type TaskRequirements } from "./task-requirements.ts";

/** The verdict of one node on a task, for `shoal service explain`. */
export interface NodeVerdict {
  readonly nodeId: string;
  readonly nodeName: string;
  readonly fits: boolean;
  /** The filter that refuses; null when it fits. */
  readonly filter: string | null;
  /** Why it refuses, or its place among those that fit. */
  readonly reason: string;
}

/** "no suitable node (scheduling constraints not satisfied on 2 nodes; insufficient resources on 1 node)". */
export function noSuitableNode(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): string {
  const refusals = explainRefusals(requirements, candidates);
  return refusals === "" ? "no suitable node" : `no suitable node (${refusals})`;
}

/** Each filter that refuses first somewhere, and on how many nodes; the one that refuses most comes first. */
export function explainRefusals(
  requirements: TaskRequirements,
  candidates: readonly Candidate[],
): string {
  const counts = new Map<string, number>();
  for (const candidate of candidates) {
    const refusing = refusingFilter(requirements, candidate);
    if (refusing !== null) counts.set(refusing.name, (counts.get(refusing.name) ?? 0) + 1);
  }
  return filters
    .map((filter) => ({ filter, nodes: counts.get(filter.name) ?? 0 }))
    .filter(({ nodes }) => nodes > 0)
    .sort((a, b) => b.nodes - a.nodes)
    .map(({ filter, nodes }) => filter.explain(nodes))
    .join("; ");
}

/** The verdicts of all nodes on the task. The best comes first, then those that refuse, by id. The views must leave out the task itself. */
export function verdictsOn(
  task: Parameters<typeof requirementsOf>[0],
  views: readonly NodeView[],
): readonly NodeVerdict[] {
  const requirements = requirementsOf(task);
  const order = orderFor(requirements);
  const candidates = views.map((view) => createCandidate(view, requirements));
  const fitting = candidates
    .filter((candidate) => refusingFilter(requirements, candidate) === null)
    .sort((a, b) => (order(a, b) ? -1 : 1));
  const refusing = candidates
    .filter((candidate) => refusingFilter(requirements, candidate) !== null)
    .sort((a, b) => (a.node.id < b.node.id ? -1 : 1));
  return [
    ...fitting.map((candidate, position) =>
      welcome(candidate, position, fitting.length, requirements.company.isPacked),
    ),
    ...refusing.map((candidate) => refusal(requirements, candidate)),
  ];
}

function welcome(
  candidate: Candidate,
  position: number,
  of: number,
  isPacked: boolean,
): NodeVerdict {
  const reserved = isPacked ? `${Math.round(100 * reservedShare(candidate))} % reserved, ` : "";
  const failures = candidate.failures === 0 ? "" : `, ${candidate.failures} recent failures`;
  return {
    ...named(candidate),
    fits: true,
    filter: null,
    reason: `fits, rank ${position + 1} of ${of}: ${reserved}${candidate.serviceTasks} other tasks of this service, ${candidate.activeTasks} other tasks in all${failures}`,
  };
}

function refusal(requirements: TaskRequirements, candidate: Candidate): NodeVerdict {
  const filter = refusingFilter(requirements, candidate);
  return {
    ...named(candidate),
    fits: false,
    filter: filter?.name ?? null,
    reason: filter?.refusal(requirements, candidate) ?? "",
  };
}

function named({ node }: Candidate): { readonly nodeId: string; readonly nodeName: string } {
  return { nodeId: node.id, nodeName: node.description?.hostname ?? node.id };
}
