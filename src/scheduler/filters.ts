/**
 * The filters that exclude nodes for a task, each with an explanation for the user (swarmkit
 * manager/scheduler/filter.go).
 */

import { formatConstraint } from "../model/constraint.ts";
import { canEncrypt } from "../model/encryption.ts";
import { hasLevel } from "../model/feature-level.ts";
import {
  claimResources,
  countResources,
  includesResources,
  namedReservations,
  subtractResources,
} from "../model/generic-resources.ts";
import type { Candidate } from "./candidate.ts";
import { conditionFilter } from "./condition-filter.ts";
import { firstUnmet, nodeValue } from "./constraint.ts";
import { deviceFilter } from "./device-filter.ts";
import { runtimeFilter } from "./runtime-filter.ts";
import type { Platform, TaskRequirements } from "./task-requirements.ts";
import { userNamespaceFilter } from "./user-namespace-filter.ts";
import { volumeDriverFilter } from "./volume-driver-filter.ts";

export interface NodeFilter {
  readonly name: string;
  admits(requirements: TaskRequirements, candidate: Candidate): boolean;
  /** Summarizes all rejected nodes, for example "insufficient resources on 2 nodes". */
  explain(
    nodeCount: number,
    requirements: TaskRequirements,
    rejected: readonly Candidate[],
  ): string;
  /** Explains why one node is rejected, for example "it reserves 2 CPUs, 0.5 are free". */
  rejectionReason(requirements: TaskRequirements, candidate: Candidate): string;
}

const ready: NodeFilter = {
  name: "ready",
  admits: ({ isTiedToNode }, { node }) =>
    node.state === "ready" && (node.spec.availability === "active" || isTiedToNode),
  explain: (nodeCount) => `${formatNodeCount(nodeCount)} not available for new tasks`,
  rejectionReason: (_requirements, { node }) => {
    if (node.state === "ready") return `its availability is ${node.spec.availability}`;
    return `it is ${node.state}${node.stateMessage === "" ? "" : ` (${node.stateMessage})`}`;
  },
};

const resources: NodeFilter = {
  name: "resources",
  // A task without reservations fits on any node, even an overcommitted one.
  admits: ({ reservations, genericReservations }, { free, freeGeneric }) =>
    fits(reservations.nanoCpus, free.nanoCpus) &&
    fits(reservations.memoryBytes, free.memoryBytes) &&
    (genericReservations.length === 0 || claimResources(freeGeneric, genericReservations) !== null),
  explain: (nodeCount) => `insufficient resources on ${formatNodeCount(nodeCount)}`,
  rejectionReason: ({ reservations, genericReservations }, { free, freeGeneric }) => {
    const shortages: string[] = [];
    if (!fits(reservations.nanoCpus, free.nanoCpus)) {
      shortages.push(
        `it reserves ${formatCpus(reservations.nanoCpus)} CPUs, ${formatCpus(free.nanoCpus)} are free`,
      );
    }
    if (!fits(reservations.memoryBytes, free.memoryBytes)) {
      shortages.push(
        `it reserves ${formatMebibytes(reservations.memoryBytes)} of memory, ${formatMebibytes(free.memoryBytes)} are free`,
      );
    }
    const named = namedReservations(genericReservations);
    for (const resource of named) {
      if (!includesResources(freeGeneric, [resource]))
        shortages.push(`it reserves ${resource.kind} ${resource.name}, which is not free here`);
    }
    for (const { kind, value, name } of genericReservations) {
      if (name !== undefined) continue;
      const available = Math.max(0, countResources(subtractResources(freeGeneric, named), kind));
      if (!fits(value, available))
        shortages.push(`it reserves ${value} ${kind}, ${available} are free`);
    }
    return shortages.join("; ");
  },
};

const constraints: NodeFilter = {
  name: "constraints",
  admits: (requirements, { node }) =>
    requirements.constraintError === null && firstUnmet(requirements.constraints, node) === null,
  explain: (nodeCount) => `scheduling constraints not satisfied on ${formatNodeCount(nodeCount)}`,
  rejectionReason: (requirements, { node }) => {
    if (requirements.constraintError !== null) return requirements.constraintError;
    const unmet = firstUnmet(requirements.constraints, node);
    if (unmet === null) return "";
    const value = nodeValue(unmet, node);
    if (value === null) return `${formatConstraint(unmet)} refers to an unknown node property`;
    return `${formatConstraint(unmet)} does not hold: ${unmet.key} is "${value}"`;
  },
};

const platform: NodeFilter = {
  name: "platform",
  admits: ({ platforms }, { node }) => {
    if (platforms.length === 0) return true;
    const { description } = node;
    return (
      description !== null && platforms.some((required) => matchesPlatform(required, description))
    );
  },
  explain: (nodeCount) => `unsupported platform on ${formatNodeCount(nodeCount)}`,
  rejectionReason: ({ platforms }, { node }) => {
    const required = platforms.map((p) => `${p.os || "any"}/${p.architecture || "any"}`).join(", ");
    const actual = node.description;
    return `the image is for ${required}, the node is ${actual === null ? "unknown" : `${actual.os}/${actual.architecture}`}`;
  },
};

const hostPort: NodeFilter = {
  name: "host port",
  admits: (requirements, { hostPorts }) =>
    !requirements.hostPorts.some((port) => hostPorts.has(port)),
  explain: (nodeCount) => `host-mode port already in use on ${formatNodeCount(nodeCount)}`,
  rejectionReason: (requirements, { hostPorts }) =>
    `another task on it has port ${requirements.hostPorts.filter((port) => hostPorts.has(port)).join(", ")}`,
};

const encryption: NodeFilter = {
  name: "encryption",
  admits: ({ isEncrypted }, { node }) => !isEncrypted || canEncrypt(node),
  explain: (nodeCount) => `encrypted networks not supported on ${formatNodeCount(nodeCount)}`,
  rejectionReason: (_requirements, { node }) =>
    `it has an encrypted network, and ${node.description?.encryptionProblem ?? "the node runs an earlier release"}`,
};

const release: NodeFilter = {
  name: "release",
  admits: ({ feature }, { node }) => feature === null || hasLevel(node, feature.level),
  explain: (nodeCount) => `Shoal release too old on ${formatNodeCount(nodeCount)}`,
  rejectionReason: ({ feature }) =>
    `it runs an earlier release that does not support ${feature?.name}; upgrade it`,
};

const maxReplicas: NodeFilter = {
  name: "max replicas",
  admits: (requirements, { serviceTasks }) =>
    requirements.maxReplicas === 0 || serviceTasks < requirements.maxReplicas,
  explain: () => "max replicas per node limit exceed",
  rejectionReason: (requirements, { serviceTasks }) =>
    `it has ${serviceTasks} tasks of the service, at most ${requirements.maxReplicas} are allowed`,
};

const affinity: NodeFilter = {
  name: "affinity",
  admits: (
    { affinity: { requiredServices, avoidedServices }, serviceName },
    { services, excludedServices },
  ) =>
    requiredServices.every((name) => services.has(name)) &&
    !avoidedServices.some((name) => services.has(name)) &&
    !excludedServices.has(serviceName),
  explain: (nodeCount) => `service affinity not satisfied on ${formatNodeCount(nodeCount)}`,
  rejectionReason: ({ affinity: { requiredServices, avoidedServices } }, { services }) => {
    const missing = requiredServices.find((name) => !services.has(name));
    if (missing !== undefined) return `it has no task of ${missing}`;
    const present = avoidedServices.find((name) => services.has(name));
    if (present !== undefined) return `it has a task of ${present}`;
    return "a task on it has anti-affinity with this service";
  },
};

/** The filters in evaluation order. Only the first one that rejects a node is reported. */
export const filters: readonly NodeFilter[] = [
  ready,
  resources,
  constraints,
  platform,
  encryption,
  volumeDriverFilter,
  release,
  runtimeFilter,
  userNamespaceFilter,
  deviceFilter,
  hostPort,
  maxReplicas,
  affinity,
  // It comes last, so that it is reported only for a node that would otherwise be suitable.
  conditionFilter,
];

/** Returns what the node lacks for such a task, whatever else runs there, or null. */
export function findMissingSupport(
  requirements: TaskRequirements,
  candidate: Candidate,
): string | null {
  const lasting: readonly NodeFilter[] = [platform, release, runtimeFilter, userNamespaceFilter];
  const filter = lasting.find(({ admits }) => !admits(requirements, candidate));
  return filter?.rejectionReason(requirements, candidate) ?? null;
}

/**
 * Returns the first filter that rejects the node for the group, or null if the node is suitable.
 */
export function findRejectingFilter(
  requirements: TaskRequirements,
  candidate: Candidate,
): NodeFilter | null {
  for (const filter of filters) {
    if (!filter.admits(requirements, candidate)) return filter;
  }
  return null;
}

/** Maps `uname -m` architecture names to Go's names. */
const architectureNames: ReadonlyMap<string, string> = new Map([
  ["x86_64", "amd64"],
  ["aarch64", "arm64"],
]);

function matchesPlatform(required: Platform, actual: Platform): boolean {
  const os = required.os === "" || required.os.toLowerCase() === actual.os.toLowerCase();
  const architecture =
    required.architecture === "" ||
    goArchitecture(required.architecture) === goArchitecture(actual.architecture);
  return os && architecture;
}

function goArchitecture(architecture: string): string {
  const lower = architecture.toLowerCase();
  return architectureNames.get(lower) ?? lower;
}

function fits(reserved: number, free: number): boolean {
  return reserved === 0 || reserved <= free;
}

function formatNodeCount(count: number): string {
  return count === 1 ? "1 node" : `${count} nodes`;
}

function formatCpus(nanoCpus: number): string {
  return String(Number((nanoCpus / 1e9).toFixed(3)));
}

function formatMebibytes(bytes: number): string {
  return `${Number((bytes / 1024 ** 2).toFixed(1))} MiB`;
}
