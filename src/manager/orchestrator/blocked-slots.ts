/** Keeps an update from stopping a running task whose replacement only a blocked node could start. */

import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { isBlocked } from "../../model/node-conditions.ts";
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { dataLocation } from "../common/data-location.ts";
import { isDirty } from "../common/dirty.ts";
import type { Slot } from "../common/slots.ts";
import { findVolumeNodeId } from "../common/task-volumes.ts";
import { homeNodeId } from "./homes.ts";
import { fitsOn, isEligible } from "./start-first.ts";

export interface BlockedSlots {
  /** Returns the blocked node for which the update of the slot has to wait, or null. */
  awaitedNode(slot: Slot): Node | null;
  /** Returns true if the slot's next task cannot use the room that its running task frees. */
  needsOtherNode(slot: Slot): boolean;
}

export function hasBlockedNodes(view: View): boolean {
  return view.table("nodes").count("blocked", "yes") > 0;
}

/** Returns null if no node that the service could use is blocked, which is the common case. */
export function findBlockedSlots(
  service: Service,
  view: View,
  now: InstantMs,
): BlockedSlots | null {
  const nodes = view.table("nodes");
  const isWaitedFor = (node: Node) => node.state !== "down" && isBlocked(node);
  const blocked = [...nodes.by("blocked", "yes")];
  if (blocked.length === 0) return null;
  const eligibleBlocked = blocked.find((node) => isEligible(service, node)) ?? null;
  let hasRoom: boolean | undefined;
  const hasRoomElsewhere = (): boolean => {
    hasRoom ??= [...nodes.all()].some(
      (node) => node.state === "ready" && fitsOn(service, node, view, now),
    );
    return hasRoom;
  };
  const runningNode = ({ live }: Slot): Node | undefined =>
    nodes.get(live.find(({ status }) => status.state === "running")?.nodeId ?? "");
  const isUnusable = (node: Node) => isBlocked(node) || !isEligible(service, node);
  return {
    needsOtherNode(slot) {
      const node = runningNode(slot);
      return node !== undefined && eligibleBlocked !== null && isUnusable(node);
    },
    awaitedNode(slot) {
      const node = runningNode(slot);
      if (node === undefined) return null;
      const pinned = pinnedNode(service, slot, view);
      if (pinned !== undefined) return isWaitedFor(pinned) ? pinned : null;
      if (eligibleBlocked === null || !isUnusable(node) || hasRoomElsewhere()) return null;
      return isBlocked(node) ? node : eligibleBlocked;
    },
  };
}

/** Returns a blocked node for which the update of one of the slots has to wait, or null. */
export function* findAwaitedNode(
  service: Service,
  slots: Iterable<Slot>,
  view: View,
  now: InstantMs,
): Steps<Node | null> {
  const blocked = findBlockedSlots(service, view, now);
  if (blocked === null) return null;
  let found: Node | null = null;
  yield* eachInSteps(slots, (slot) => {
    if (slot.live.every((task) => isDirty(task, service, view)))
      found ??= blocked.awaitedNode(slot);
  });
  return found;
}

/** Returns the only node that may get the slot's next task, if there is one. */
function pinnedNode(service: Service, { number, key }: Slot, view: View): Node | undefined {
  const nodes = view.table("nodes");
  if (number === 0) return nodes.get(key);
  const nodeId = findVolumeNodeId(service, number, view) ?? homeNodeId(service, number, view);
  if (nodeId !== null) return nodes.get(nodeId);
  const dataNode = nodes.get(dataLocation(service, number, view)?.nodeId ?? "");
  return dataNode !== undefined && isEligible(service, dataNode) ? dataNode : undefined;
}
