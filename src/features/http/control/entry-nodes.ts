/** Selects the entry nodes, which run a proxy and serve every route. */

import { findHttpNetwork, findProxyTask } from "../../../manager/common/proxy-network.ts";
import { parseConstraints } from "../../../model/constraint.ts";
import { canEncrypt, isEncrypted } from "../../../model/encryption.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { nodeMatches } from "../../../scheduler/constraint.ts";
import type { View } from "../../../store/types.ts";
import type { HttpSettings } from "../model/settings.ts";
import { getHttpSettings } from "./lookup.ts";

/** Returns the nodes that meet the constraints. Their availability does not matter. */
export function listSelectedNodes(
  view: View,
  settings: HttpSettings = getHttpSettings(view),
): readonly Node[] {
  const constraints = parseConstraints(settings.constraints);
  return [...view.table("nodes").all()].filter(
    (node) => node.description !== null && nodeMatches(constraints, node),
  );
}

/** Returns why a selected node cannot run a proxy at all, or null. */
export function findObstacle(view: View, node: Node): string | null {
  if (!hasLevel(node, featureLevels.http)) return "it runs an earlier release; upgrade it";
  const network = findHttpNetwork(view);
  return network !== undefined && isEncrypted(network) && !canEncrypt(node)
    ? `it cannot encrypt the network ${network.spec.name}: ${node.description?.encryptionProblem}`
    : null;
}

/** Returns true if the node's proxy accepts clients, as far as the managers know. */
export function isServingEntry(view: View, node: Node): boolean {
  return (
    (node.state === "ready" || node.state === "disconnected") &&
    node.description?.httpProxy?.isServing === true &&
    findProxyTask(view, node.id) !== undefined
  );
}
