/** Finds the images that no registry has, and that the loss of one more node would take away. */

import { copiesMin, type ImageCopies } from "../../features/image-copies/model/image-copies.ts";
import { failure } from "../../lib/errors.ts";
import { featureLevels, hasLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { listServiceImages } from "../../model/service-images.ts";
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
    // Nothing can be copied, and a rollback to the revision is refused.
    if (row.nodeIds.length === 0 && !row.isCurrent) return [];
    const nodeIds = row.nodeIds.filter((id) => isUp(nodes.get(id)));
    const wanted = row.isReleased ? onManagers : onNodes;
    return nodeIds.length < wanted ? [{ row, nodeId: nodeIds[0] ?? null }] : [];
  });
}

export function isAvailable(view: View, { nodeIds }: ImageCopies): boolean {
  return nodeIds.some((id) => isUp(view.table("nodes").get(id)));
}

/**
 * Finds an image of an earlier version that no task could get. A tag without a digest is passed over,
 * because any image that is loaded under it would do.
 */
export function findMissingImage(view: View, spec: ServiceSpec): ImageCopies | undefined {
  return listServiceImages(spec)
    .flatMap((reference) => view.table("imageCopies").get(reference) ?? [])
    .find((row) => !row.isCurrent && row.id.includes("sha256:") && !isAvailable(view, row));
}

/** Refuses a rollback that would replace the running tasks with ones that cannot start. */
export function requireAvailableImages(view: View, spec: ServiceSpec): void {
  const row = findMissingImage(view, spec);
  if (row === undefined) return;
  const isOnNode = row.nodeIds.some((id) => view.table("nodes").get(id) !== undefined);
  const cause = isOnNode ? "only nodes that are down have" : "no node has";
  throw failure(
    "failed-precondition",
    `cannot roll back service ${spec.name}: ${cause} the image ${row.id}, which is in no registry; ${isOnNode ? "start one of those nodes" : "load that image on a manager"}, or deploy that version again from its source`,
  );
}

function isUp(node: Node | undefined): boolean {
  return node !== undefined && node.state !== "down";
}
