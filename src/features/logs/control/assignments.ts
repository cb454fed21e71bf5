/** Derives each node's log settings from the swarm's labels, and pairs it with a partner. */

import { type Constraint, parseConstraints } from "../../../model/constraint.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Node } from "../../../model/node.ts";
import type { Labels } from "../../../model/stored.ts";
import { nodeMatches } from "../../../scheduler/constraint.ts";
import type { View } from "../../../store/types.ts";
import type { LogAssignment } from "../../../wire/logs.ts";
import { compareZones } from "../../distance/model/zones.ts";
import { reachableAt } from "../../mesh/model/addresses.ts";

/**
 * A partner in another zone is sought among this many candidates. A small zone then does not receive
 * the logs of a whole large one.
 */
const zoneCandidatesMax = 8;

/** Returns true if the assignments depend on the rows of the nodes. */
export function hasLogCopies(view: View): boolean {
  return readLabel(shoalLabels.logCopies, getSwarmLabels(view)) > 1;
}

/** Returns a function that yields the assignment of a node. */
export function planLogAssignments(view: View): (nodeId: string) => LogAssignment {
  const labels = getSwarmLabels(view);
  const needsCopy = hasLogCopies(view);
  const constraints = parseConstraints(readLabel(shoalLabels.logPartners, labels) ?? []);
  const partners = needsCopy ? choosePartners(view, constraints) : new Map<string, Node>();
  const origins = new Map<string, string[]>();
  for (const [originId, { id }] of partners) {
    const list = origins.get(id) ?? [];
    origins.set(id, list);
    list.push(originId);
  }
  return (nodeId) => {
    const partner = partners.get(nodeId);
    return {
      retentionMs: readLabel(shoalLabels.logRetention, labels),
      spaceBytes: readLabel(shoalLabels.logSpace, labels),
      needsCopy,
      partner: partner === undefined ? null : describePartner(partner),
      origins: origins.get(nodeId) ?? [],
    };
  };
}

/**
 * The partner is the next candidate in the order of IDs, in another zone if possible. A node that
 * joins or fails therefore changes the partner of its predecessors only.
 */
function choosePartners(view: View, constraints: readonly Constraint[]): Map<string, Node> {
  const nodes = [...view.table("nodes").all()].sort((a, b) => (a.id < b.id ? -1 : 1));
  const candidates = nodes.filter(
    (node) =>
      node.state !== "down" &&
      hasLevel(node, featureLevels.operations) &&
      nodeMatches(constraints, node),
  );
  const partners = new Map<string, Node>();
  let next = 0;
  for (const node of nodes) {
    const { id } = node;
    if (candidates[next]?.id === id) next++;
    const following = Array.from(
      { length: Math.min(candidates.length, zoneCandidatesMax) },
      (_, offset) => candidates[(next + offset) % candidates.length],
    );
    const partner =
      following.find((other) => compareZones(node, other) === "different") ?? following[0];
    if (partner !== undefined && partner.id !== id) partners.set(id, partner);
  }
  return partners;
}

function describePartner(node: Node): LogAssignment["partner"] {
  const { id, description } = node;
  return { nodeId: id, name: description?.hostname ?? id, address: reachableAt(node) };
}

function getSwarmLabels(view: View): Labels {
  const [cluster] = view.table("clusters").all();
  return cluster?.spec.labels ?? {};
}
