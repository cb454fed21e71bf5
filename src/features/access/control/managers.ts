/** Keeps the tasks of deployers off managers, whose disks hold the keys of the swarm. */
import { parseConstraints } from "../../../model/constraint.ts";
import type { Node } from "../../../model/node.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { firstUnmet } from "../../../scheduler/constraint.ts";
import type { View } from "../../../store/types.ts";
import type { UserSpec } from "../model/user.ts";
import { type RuleContext, requireGrant } from "./rule.ts";

const workerConstraint = "node.role==worker";

/** Returns the spec with a constraint that excludes managers, if the user needs one. */
export function withWorkerConstraint(spec: ServiceSpec, user: UserSpec, view: View): ServiceSpec {
  if (mayUseManagers(user, view) || excludesManagers(spec)) return spec;
  const { constraints = [], ...placement } = spec.task.placement ?? {
    spreadOver: [],
    maxReplicas: 0,
    platforms: [],
  };
  const constrained = { ...placement, constraints: [...constraints, workerConstraint] };
  return { ...spec, task: { ...spec.task, placement: constrained } };
}

/** Rejects a spec whose tasks could run on a manager, or whose own constraints select only managers. */
export function checkPlacement(spec: ServiceSpec, context: RuleContext): void {
  const { user, view } = context;
  if (mayUseManagers(user, view)) return;
  const expressions = spec.task.placement?.constraints ?? [];
  const constraints = parseConstraints(expressions.filter((text) => text !== workerConstraint));
  const matching = [...view.table("nodes").all()].filter(
    (node) => firstUnmet(constraints, node) === null,
  );
  if (excludesManagers(spec) && (matching.length === 0 || matching.some(isWorker))) return;
  requireGrant(context, "managers", "place tasks on a manager");
}

/** Rejects access to a container that runs on a manager. */
export function checkTaskNode(nodeId: string | null, context: RuleContext): void {
  if (mayUseNode(context.user, context.view, nodeId)) return;
  requireGrant(context, "managers", "access a container on a manager");
}

export function mayUseNode(user: UserSpec, view: View, nodeId: string | null): boolean {
  const node = view.table("nodes").get(nodeId ?? "");
  return node === undefined || isWorker(node) || mayUseManagers(user, view);
}

export function mayUseManagers(user: UserSpec, view: View): boolean {
  if (user.grants.includes("managers")) return true;
  for (const node of view.table("nodes").all()) {
    if (isWorker(node)) return false;
  }
  return true;
}

export function excludesManagers({ task }: ServiceSpec): boolean {
  return (task.placement?.constraints ?? []).some((text) =>
    /^node\.role\s*(==\s*worker|!=\s*manager)$/i.test(text.trim()),
  );
}

function isWorker({ role }: Node): boolean {
  return role === "worker";
}
