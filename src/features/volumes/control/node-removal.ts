/** Tells an operator which data the swarm gives up with a node. */
import { nodeName } from "../../../manager/common/lookup.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";

export function warnAboutNodeRemoval({ id }: Node, view: View): readonly string[] {
  const names = [...view.table("volumes").by("node", id)]
    .filter(({ nodeId }) => nodeId === id)
    .map(({ name }) => name)
    .sort();
  if (names.length === 0) return [];
  const node = nodeName(view, id);
  return [
    `Node ${node} has the valid copy of these volumes: ${names.join(", ")}. ` +
      "Without the node, their tasks wait until you recover the volumes, and only the data on its disk has the latest writes. " +
      '"shoal volume ls" shows how to recover them.',
  ];
}
