/** Decides which nodes run a task of a global service. */

import { isShuttingDown, type Node } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import { meetsConstraints } from "../common/constraints.ts";

/**
 * Returns whether `node` should run a task of `service`. A node without a description cannot be
 * evaluated yet.
 */
export function isEligibleForGlobalTask(node: Node, service: Service): boolean {
  return (
    node.description !== null &&
    node.state !== "down" &&
    !isShuttingDown(node) &&
    node.spec.availability !== "drain" &&
    meetsConstraints(service.spec.task.placement, node)
  );
}
