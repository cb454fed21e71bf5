/** Tells an operator which data the swarm gives up with a node. */
import { nodeName } from "../../../manager/common/lookup.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import { findSpareCopy } from "../model/copies.ts";
import { isInDoubt, type ManagedVolume } from "../model/managed-volume.ts";
import { isDataAvailable } from "./status.ts";

export function warnAboutNodeRemoval({ id }: Node, view: View): readonly string[] {
  const volumes = [...view.table("volumes").by("node", id)];
  const node = nodeName(view, id);
  const warn = (
    isListed: (volume: ManagedVolume) => boolean,
    describe: (names: string) => string,
  ) => {
    const names = volumes
      .filter(isListed)
      .map(({ name }) => name)
      .sort();
    return names.length === 0 ? [] : [describe(names.join(", "))];
  };
  const isHeld = (volume: ManagedVolume) =>
    volume.nodeId === id && volume.state !== "missing" && volume.keptFrom === undefined;
  return [
    ...warn(
      (volume) => isHeld(volume) && !isInDoubt(volume),
      (names) =>
        `Node ${node} has the valid copy of these volumes: ${names}. ` +
        "Without the node, their tasks wait until you recover the volumes, and only the data on its disk has the latest writes. " +
        '"shoal volume ls" shows how to recover them.',
    ),
    ...warn(
      (volume) => isHeld(volume) && isInDoubt(volume),
      (names) =>
        `Node ${node} was last known to have these volumes: ${names}. The managers no longer ask it, so writes that only it has are given up.`,
    ),
    ...warn(
      (volume) =>
        findSpareCopy(volume)?.nodeId === id &&
        volume.nodeId !== id &&
        !isInDoubt(volume) &&
        !isDataAvailable(volume, view),
      (names) =>
        `Node ${node} has the newest spare copy of these unavailable volumes: ${names}. Without the node, it cannot be promoted.`,
    ),
    ...warn(
      ({ nodeId, keptFrom, copies }) =>
        (nodeId === id && keptFrom !== undefined) ||
        copies.some((copy) => copy.nodeId === id && copy.role === "replaced"),
      (names) =>
        `Node ${node} has replaced data of these volumes, which may have writes that no other copy has: ${names}. It stays on the node's disk.`,
    ),
  ];
}
