/** The placement requirements of a group of identical tasks. They are computed once per group. */

import { errorMessage } from "../lib/errors.ts";
import { type Constraint, parseConstraints } from "../model/constraint.ts";
import type { DeviceReservation } from "../model/device-reservations.ts";
import { readLabel, shoalLabels } from "../model/labels.ts";
import { type AffinityRules, parseAffinityRules } from "../model/placement-labels.ts";
import { type GenericReservation, noResources, type Resources } from "../model/resources.ts";
import type { Service } from "../model/service.ts";
import type { Task } from "../model/task.ts";
import { findMandatoryNeed, type MappingNeed } from "../model/task-user-namespace.ts";
import { listRequiredDrivers } from "../model/volume-driver.ts";
import { groupKey, hostPortKeys, incrementCount } from "./node-view.ts";
import { findRequiredFeature, type RequiredFeature } from "./required-feature.ts";
import type { Vacancies } from "./vacancies.ts";

export interface TaskRequirements {
  readonly serviceId: string;
  readonly groupKey: string;
  /** The service name in lower case. */
  readonly serviceName: string;
  readonly affinity: AffinityRules;
  readonly reservations: Resources;
  readonly genericReservations: readonly GenericReservation[];
  readonly devices: readonly DeviceReservation[];
  readonly constraints: readonly Constraint[];
  /** The error from parsing the constraints. If it is set, no node matches. */
  readonly constraintError: string | null;
  readonly platforms: readonly Platform[];
  /** The maximum number of replicas per node. 0 means no limit. */
  readonly maxReplicas: number;
  /**
   * The `node.labels.X` and `engine.labels.X` keys to spread over, starting with the top level.
   * Other preferences are ignored.
   */
  readonly spreadOver: readonly string[];
  /**
   * The task's host-mode ports, as `portKey` strings. Ports that the node chooses are not included.
   */
  readonly hostPorts: readonly string[];
  /** True if the task is attached to an encrypted network. */
  readonly isEncrypted: boolean;
  /** True if a managed volume ties the task to its node, where it runs even during a drain. */
  readonly isTiedToNode: boolean;
  /** If false, only blocked nodes are rejected for their conditions. */
  readonly skipsAvoidedNodes: boolean;
  /** The volume plugins that the task's mounts name. */
  readonly volumeDrivers: readonly string[];
  /** The OCI runtime that the task names, or null. */
  readonly runtime: string | null;
  /** Null unless the task must have a user namespace. */
  readonly mappingNeed: MappingNeed | null;
  /** The feature that the node's release must support, or null. */
  readonly feature: RequiredFeature | null;
  /** The number of recent failures of the task's slot, by node ID. */
  readonly failuresByNode: ReadonlyMap<string, number>;
  /** The nodes of the tasks that the group replaces. */
  readonly vacancies?: ReadonlyMap<string, Vacancies>;
  /** See `PendingTask`. */
  readonly recentNodeIds?: ReadonlySet<string> | undefined;
}
export interface Platform {
  readonly os: string;
  readonly architecture: string;
}

/** Returns the requirements of a task that the service would create now, without its networks. */
export function serviceRequirements({ id, spec, specVersion }: Service): TaskRequirements {
  return taskRequirements({
    serviceId: id,
    serviceName: spec.name,
    serviceLabels: spec.labels,
    specVersion,
    spec: spec.task,
    hostPorts: spec.ports.filter(({ mode }) => mode === "host"),
    attachments: [],
  });
}

export function taskRequirements(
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
    | "volumes"
  > & { readonly nodeId?: string | null },
): TaskRequirements {
  const placement = task.spec.placement;
  const failuresByNode = new Map<string, number>();
  for (const { nodeId } of task.pastFailures ?? []) incrementCount(failuresByNode, nodeId);
  return {
    serviceId: task.serviceId,
    groupKey: groupKey(task),
    serviceName: task.serviceName.toLowerCase(),
    affinity: parseAffinityRules(task.serviceLabels),
    reservations: task.spec.reservations ?? noResources,
    genericReservations: task.spec.genericReservations,
    devices: readLabel(shoalLabels.reserveDevices, task.serviceLabels) ?? [],
    ...tryParseConstraints(placement?.constraints ?? []),
    platforms: placement?.platforms ?? [],
    maxReplicas: placement?.maxReplicas ?? 0,
    spreadOver: (placement?.spreadOver ?? []).filter(isLabel),
    hostPorts: hostPortKeys(task),
    isEncrypted: task.attachments.some(({ encrypted }) => encrypted === true),
    isTiedToNode: task.volumes !== undefined && task.nodeId != null,
    skipsAvoidedNodes: false,
    feature: findRequiredFeature(task),
    volumeDrivers: listRequiredDrivers(task.spec.container.mounts),
    runtime: readLabel(shoalLabels.runtime, task.serviceLabels),
    mappingNeed: findMandatoryNeed(task.serviceLabels, task.spec),
    failuresByNode,
  };
}

/**
 * Returns a key for the kind of task. The same nodes reject all tasks of one kind, apart from
 * service-specific rules.
 */
export function requirementsKey(requirements: TaskRequirements): string {
  const { reservations, constraintError } = requirements;
  const { genericReservations, constraints, platforms, spreadOver, hostPorts } = requirements;
  const level = requirements.feature === null ? "" : ` level ${requirements.feature.level}`;
  const flags = `${requirements.isEncrypted ? " encrypted" : ""}${requirements.skipsAvoidedNodes ? " healthy" : ""}`;
  const size = `${reservations.nanoCpus} ${reservations.memoryBytes}${level}${flags}${requirements.mappingNeed ?? ""}`;
  const lists = [
    requirements.volumeDrivers,
    requirements.devices,
    requirements.runtime === null ? [] : [requirements.runtime],
    genericReservations,
    constraints,
    platforms,
    spreadOver,
    hostPorts,
  ];
  // This is the fast path for most services, which have no other requirements.
  if (constraintError === null && lists.every((list) => list.length === 0)) return size;
  return `${size} ${JSON.stringify([constraintError, ...lists])}`;
}

function isLabel(descriptor: string): boolean {
  return /^(node|engine)\.labels\../i.test(descriptor);
}

/**
 * Specs are validated before they are stored. If an invalid one gets through, its tasks must stay
 * pending with a reason instead of crashing the leader.
 */
function tryParseConstraints(
  expressions: readonly string[],
): Pick<TaskRequirements, "constraints" | "constraintError"> {
  try {
    return { constraints: parseConstraints(expressions), constraintError: null };
  } catch (error) {
    return { constraints: [], constraintError: errorMessage(error) };
  }
}
