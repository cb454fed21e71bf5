/** Finds the nodes that can serve an image when its registry cannot, or from nearby. */

import { compareZones, getZone } from "../../features/distance/model/zones.ts";
import { copiesMin } from "../../features/image-copies/model/image-copies.ts";
import { reachableAt } from "../../features/mesh/model/addresses.ts";
import { isStandbyCopy } from "../../features/volumes/model/copies.ts";
import { listImages } from "../../model/image-mounts.ts";
import type { Node } from "../../model/node.ts";
import { listServiceImages } from "../../model/service-images.ts";
import type { View } from "../../store/types.ts";
import { withOneOffTasks } from "../common/all-tasks.ts";
import { findVolume, serviceVolumes } from "../common/task-volumes.ts";

const holdersMax = 5;
/** Every node asks when a large service starts, so the search must stay short. */
const searchedTasksMax = 1_000;

/**
 * Returns the `host:port` of the nodes that `listImageNodes` finds. Those in the zone of `nodeId` come first.
 */
export function findImageHolders(view: View, image: string, nodeId: string): readonly string[] {
  const near = listHolders(view, image, createNeighborFilter(view, nodeId));
  return [...new Set([...near, ...listHolders(view, image, () => true)])].slice(0, holdersMax);
}

/** Returns the `host:port` of the other managers and holders of `image` in the node's zone. */
export function findNearImageSources(view: View, image: string, nodeId: string): readonly string[] {
  if (getZone(view.table("nodes").get(nodeId)) === null) return [];
  const isNeighbor = createNeighborFilter(view, nodeId);
  const managers = [...view.table("nodes").by("manager", "yes")].flatMap((node) =>
    node.state === "ready" && isNeighbor(node) ? (node.manager?.address ?? []) : [],
  );
  return [...new Set([...managers, ...listHolders(view, image, isNeighbor)])];
}

/** Returns the ID of the worker whose copy of a current image stands in for a second manager's. */
export function findSecondWorker(view: View, image: string): string | null {
  const row = view.table("imageCopies").get(image);
  if (row?.isCurrent !== true) return null;
  const nodes = row.nodeIds.flatMap((id) => view.table("nodes").get(id) ?? []);
  const up = nodes.filter(({ state }) => state !== "down");
  if (up.filter(({ manager }) => manager !== null).length >= copiesMin) return null;
  return up.find(({ manager }) => manager === null)?.id ?? null;
}

function createNeighborFilter(view: View, nodeId: string): (other: Node) => boolean {
  const node = view.table("nodes").get(nodeId);
  return (other) => other.id !== nodeId && compareZones(node, other) === "same";
}

function listHolders(view: View, image: string, isAllowed: (node: Node) => boolean): string[] {
  return [...new Set(listImageNodes(view, image, isAllowed).map((node) => reachableAt(node)))];
}

/**
 * Returns a few ready nodes that keep a copy of `image`, have run it for a service that still uses
 * it, or keep it for a standby copy of that service's volume.
 */
export function listImageNodes(
  view: View,
  image: string,
  isAllowed: (node: Node) => boolean,
): Node[] {
  const nodes = new Set<Node>();
  const add = (nodeId: string | null) => {
    const node = view.table("nodes").get(nodeId ?? "");
    if (node?.state === "ready" && isAllowed(node)) nodes.add(node);
  };
  for (const nodeId of view.table("imageCopies").get(image)?.nodeIds ?? []) add(nodeId);
  let searchedCount = 0;
  for (const service of view.table("services").all()) {
    // The previous version heals while an update is held, and returns with a rollback.
    const specs = service.previousSpec ? [service.spec, service.previousSpec] : [service.spec];
    if (!specs.flatMap(listServiceImages).includes(image)) continue;
    for (const task of withOneOffTasks(view, service.id)) {
      if (++searchedCount > searchedTasksMax || nodes.size >= holdersMax) return [...nodes];
      const hasPulled = task.runningAt != null || (task.oneOff && task.status.state === "ready");
      if (!hasPulled || !listImages(task.spec.container).includes(image)) continue;
      add(task.nodeId);
    }
    for (const { name } of serviceVolumes(service, view)) {
      if (nodes.size >= holdersMax) return [...nodes];
      add(findVolume(view, name)?.copies.find(isStandbyCopy)?.nodeId ?? null);
    }
  }
  return [...nodes];
}
