/** Reads the state of a stack's lifetime, and of the objects that belong to it. */

import { failure } from "../../../lib/errors.ts";
import { findLifetime } from "../../../manager/common/expiring-stacks.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { featureLevels, hasLevel, isBelowLevel } from "../../../model/feature-level.ts";
import type { View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { lifetimesMax, type StackLifetime } from "../model/lifetime.ts";

export function hasServices(view: View, stack: string): boolean {
  return view.table("services").count("stack", stack) > 0;
}

export function listNodeIds(view: View): readonly string[] {
  return [...view.table("nodes").all()].map(({ id }) => id);
}

/** Returns true if the node can be expected to carry out an order now. */
export function isAtWork(view: View, nodeId: string): boolean {
  const node = view.table("nodes").get(nodeId);
  return node?.state === "ready" && hasLevel(node, featureLevels.previews);
}

/** Returns the earlier stacks of this name whose rows are gone. */
export function listRemovals(view: View, stack: string): readonly StackLifetime[] {
  return [...view.table("stackLifetimes").by("stack", stack)].filter(
    ({ state }) => state === "removed",
  );
}

/** Returns true while no new stack can take the name. A node that is down does not hold it. */
export function isBeingRemoved(view: View, stack: string): boolean {
  if (findLifetime(view, stack)?.state === "removing") return true;
  return (
    !hasServices(view, stack) &&
    listRemovals(view, stack).some(({ nodeIds }) => nodeIds.some((id) => isAtWork(view, id)))
  );
}

export function refuseDuringRemoval(view: View, stack: string): void {
  if (!isBeingRemoved(view, stack)) return;
  throw failure("conflict", `stack ${stack} is being removed; try again when that has finished`);
}

/** Returns the names of the stack's volumes, except those that a node has been told to delete. */
export function listOwnedVolumes(view: View, stack: string): readonly string[] {
  const managed = [...view.table("volumes").all()].filter(
    (volume) => getVolumeStack(view, volume) === stack,
  );
  const pending = new Set(
    listRemovals(view, stack).flatMap(({ removal, nodeIds }) =>
      removal?.deletesVolumes === true ? nodeIds : [],
    ),
  );
  const listed = [...view.table("nodeVolumes").by("stack", stack)].flatMap(({ id, volumes }) =>
    pending.has(id) ? [] : volumes.filter((volume) => volume.stack === stack),
  );
  return [...new Set([...managed, ...listed].map(({ name }) => name))].sort();
}

/** Throws unless the swarm can store another lifetime, and every node would follow it. */
export function requireSupport(view: View, feature: string): void {
  requireLevel(view, featureLevels.previews, feature);
  for (const node of view.table("nodes").all()) {
    if (!isBelowLevel(node, featureLevels.previews)) continue;
    throw failure(
      "failed-precondition",
      `node ${nodeName(view, node.id)} runs an earlier release that does not support ${feature}; upgrade it first`,
    );
  }
  if (view.table("stackLifetimes").size < lifetimesMax) return;
  throw failure(
    "failed-precondition",
    `cannot use ${feature}: the swarm already has ${lifetimesMax} stacks that expire or are being removed; remove some of them, or the nodes that are gone for good`,
  );
}
