/** The warnings about the conditions of nodes, for `docker info` and for changes of services. */
import type { Node } from "../model/node.ts";
import {
  conditionWarning,
  currentConditions,
  describeBlocked,
  isBlocked,
} from "../model/node-conditions.ts";
import type { ServiceSpec } from "../model/service.ts";
import type { View } from "../store/types.ts";
import { meetsConstraints } from "./common/constraints.ts";

const warningsMax = 20;

/** Leaves out `ownNodeId`, which reports its conditions itself, even if it cannot store them. */
export function conditionWarnings(view: View, ownNodeId: string): readonly string[] {
  const warnings = [...view.table("nodes").all()].flatMap((node) =>
    (node.id === ownNodeId ? [] : currentConditions(node)).map((condition) =>
      conditionWarning(`Node ${node.description?.hostname}`, condition),
    ),
  );
  const more = warnings.length - warningsMax;
  if (more <= 0) return warnings;
  const rest = `WARNING: There are ${more} more conditions. Run "shoal node ls" to list them.`;
  return [...warnings.slice(0, warningsMax), rest];
}

/** Warns if the service could use a blocked node, because the command may then appear to hang. */
export function blockedNodeWarnings(spec: ServiceSpec, view: View): readonly string[] {
  const isAffected = (node: Node) =>
    node.state === "ready" &&
    node.spec.availability === "active" &&
    isBlocked(node) &&
    meetsConstraints(spec.task.placement, node);
  const nodes = [...view.table("nodes").all()].filter(isAffected).slice(0, 3);
  return nodes.map(
    (node) => `${describeBlocked(node)}; tasks that can run only there wait until it recovers`,
  );
}
