/** Finds the images that no registry has, and that the loss of one more node would take away. */

import { copiesMin, type ImageCopies } from "../../features/image-copies/model/image-copies.ts";
import { featureLevels, hasLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import type { View } from "../../store/types.ts";

export interface ImageShortage {
  readonly row: ImageCopies;
  /** The only node that is up and has the image, or null if there is none. */
  readonly nodeId: string | null;
}

/** One copy is enough while the swarm has no second node that could keep one. */
export function listImageShortages(view: View): readonly ImageShortage[] {
  if (view.table("imageCopies").size === 0) return [];
  const nodes = view.table("nodes");
  const canHold = (node: Node) => isUp(node) && hasLevel(node, featureLevels.imageCopies);
  const count = (all: Iterable<Node>) =>
    Iterator.from(all).filter(canHold).take(copiesMin).toArray().length;
  const [onNodes, onManagers] = [count(nodes.all()), count(nodes.by("manager", "yes"))];
  return [...view.table("imageCopies").all()].flatMap((row) => {
    const nodeIds = row.nodeIds.filter((id) => isUp(nodes.get(id)));
    const wanted = row.isReleased ? onManagers : onNodes;
    return nodeIds.length < wanted ? [{ row, nodeId: nodeIds[0] ?? null }] : [];
  });
}

function isUp(node: Node | undefined): boolean {
  return node !== undefined && node.state !== "down";
}
