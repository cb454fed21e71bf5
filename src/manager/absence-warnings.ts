/** The warning of `docker info` about nodes that are not connected to the swarm. */
import type { Node } from "../model/node.ts";
import type { View } from "../store/types.ts";

const namedNodesMax = 5;

export function absenceWarnings(view: View): readonly string[] {
  const absent = [...view.table("nodes").all()]
    .filter(({ state }) => state === "down" || state === "disconnected")
    .sort((a, b) => Number(isManager(b)) - Number(isManager(a)));
  if (absent.length === 0) return [];
  const names = absent.slice(0, namedNodesMax).map(describe);
  if (absent.length > names.length) names.push(`and ${absent.length - names.length} more`);
  const quorum = absent.some(isManager)
    ? " A missing manager still counts toward the quorum, so bring it back or replace it."
    : "";
  return [
    `WARNING: These nodes are not ready: ${names.join(", ")}.${quorum} "shoal node ls" lists all nodes.`,
  ];
}

function isManager(node: Node): boolean {
  return node.manager !== null;
}

function describe(node: Node): string {
  const role = isManager(node) ? "manager" : "worker";
  return `${node.description?.hostname ?? node.id} (${role}, ${node.state})`;
}
