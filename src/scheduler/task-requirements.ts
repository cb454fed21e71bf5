/** The requirements of a group of like tasks, read once for the group. */
import { errorMessage } from "../lib/errors.ts";
import { type Constraint, parseConstraints } from "../model/constraint.ts";
import { type AffinityRules, parseAffinityRules } from "../model/placement-labels.ts";
import { type GenericReservation, noResources, type Resources } from "../model/resources.ts";
import type { Task } from "../model/task.ts";
import { count, groupKey, hostPortsOf } from "./node-view.ts";

export interface TaskRequirements {
  readonly serviceId: string;
  readonly groupKey: string;
  /** Lower-cased. */
  readonly serviceName: string;
  readonly company: AffinityRules;
  readonly reservations: Resources;
  readonly genericReservations: readonly GenericReservation[];
  readonly constraints: readonly Constraint[];
  /** Why the constraints cannot be read; then no node meets them. */
  readonly constraintError: string | null;
  readonly platforms: readonly Platform[];
  /** 0: no limit. */
  readonly maxReplicas: number;
  /** `node.labels.X` and `engine.labels.X` to spread over, outermost first; other preferences are passed over. */
  readonly spreadOver: readonly string[];
  /** Ports that the task itself opens on its node, by portKey; one whose number the node chooses is not among them. */
  readonly hostPorts: readonly string[];
  /** It has a network that is encrypted between nodes. */
  readonly isEncrypted: boolean;
  /** Recent failures of its slot by node. */
  readonly failuresOn: ReadonlyMap<string, number>;
}
export interface Platform {
  readonly os: string;
  readonly architecture: string;
}

export function requirementsOf(
  task: Pick<
    Task,
    | "serviceId"
    | "serviceName"
    | "serviceLabels"
    | "specVersion"
    | "spec"
    | "hostPorts"
    | "pastFailures"
    | "attachments"
  >,
): TaskRequirements {
  const placement = task.spec.placement;
  const failuresOn = new Map<string, number>();
  for (const { nodeId } of task.pastFailures ?? []) count(failuresOn, nodeId);
  return {
    serviceId: task.serviceId,
    groupKey: groupKey(task),
    serviceName: task.serviceName.toLowerCase(),
    company: parseAffinityRules(task.serviceLabels),
    reservations: task.spec.reservations ?? noResources,
    genericReservations: task.spec.genericReservations,
    ...constraintsOf(placement?.constraints ?? []),
    platforms: placement?.platforms ?? [],
    maxReplicas: placement?.maxReplicas ?? 0,
    spreadOver: (placement?.spreadOver ?? []).filter(isLabel),
    hostPorts: hostPortsOf(task),
    isEncrypted: task.attachments.some(({ encrypted }) => encrypted === true),
    failuresOn,
  };
}

/** Tasks of one kind are refused by the same nodes, but for what depends on their service. */
export function kindOf(requirements: TaskRequirements): string {
  const { reservations, constraintError } = requirements;
  const { genericReservations, constraints, platforms, spreadOver, hostPorts } = requirements;
  const size = `${reservations.nanoCpus} ${reservations.memoryBytes}${requirements.isEncrypted ? " encrypted" : ""}`;
  const lists = [genericReservations, constraints, platforms, spreadOver, hostPorts];
  // Most services ask for nothing else, and each of them comes here.
  if (constraintError === null && lists.every((list) => list.length === 0)) return size;
  return `${size} ${JSON.stringify([constraintError, ...lists])}`;
}

function isLabel(descriptor: string): boolean {
  return /^(node|engine)\.labels\../i.test(descriptor);
}

/** Specs are checked before they are stored; one that slipped through must wait with a reason, not stop the leader. */
function constraintsOf(
  expressions: readonly string[],
): Pick<TaskRequirements, "constraints" | "constraintError"> {
  try {
    return { constraints: parseConstraints(expressions), constraintError: null };
  } catch (error) {
    return { constraints: [], constraintError: errorMessage(error) };
  }
}
