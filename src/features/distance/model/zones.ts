/** Reads and compares the zones of nodes. A node without the label is in no zone. */
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Node } from "../../../model/node.ts";
import type { Labels } from "../../../model/stored.ts";

type ZonedNode = Pick<Node, "spec"> | null | undefined;

export function getZone(node: ZonedNode): string | null {
  return readLabel(shoalLabels.zone, node?.spec.labels ?? {});
}

/** Returns `unknown` unless both nodes have a zone. */
export function compareZones(a: ZonedNode, b: ZonedNode): "same" | "different" | "unknown" {
  const [first, second] = [getZone(a), getZone(b)];
  if (first === null || second === null) return "unknown";
  return first === second ? "same" : "different";
}

/** Returns true if the clients of a service with these labels prefer its nearest tasks. */
export function prefersNearest(labels: Labels): boolean {
  return readLabel(shoalLabels.balance, labels) === "nearest";
}
