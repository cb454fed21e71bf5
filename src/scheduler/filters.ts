/** Filters that keep a task off a node, in their order, each with its reason for the user (swarmkit manager/scheduler/filter.go). */

import { formatConstraint } from "../model/constraint.ts";
import { canEncrypt } from "../model/encryption.ts";
import {
  claimResources,
  countResources,
  includesResources,
  namedReservations,
  subtractResources,
} from "../model/generic-resources.ts";
import type { Candidate } from "./candidate.ts";
import { firstUnmet, nodeValue } from "./constraint.ts";
import type { Platform, TaskRequirements } from "./task-requirements.ts";

export interface NodeFilter {
  readonly name: string;
  admits(requirements: TaskRequirements, candidate: Candidate): boolean;
  /** Said of all nodes that it refuses: "insufficient resources on 2 nodes". */
  explain(nodeCount: number): string;
  /** Said of one node that it refuses: "needs 2 CPUs, 0.5 are free". */
  refusal(requirements: TaskRequirements, candidate: Candidate): string;
}

const ready: NodeFilter = {
  name: "ready",
  admits: (_demand, { node }) => node.state === "ready" && node.spec.availability === "active",
  explain: (nodeCount) => `${nodes(nodeCount)} not available for new tasks`,
  refusal: (_demand, { node }) => {
    if (node.state === "ready") return `its availability is ${node.spec.availability}`;
    return `it is ${node.state}${node.stateMessage === "" ? "" : ` (${node.stateMessage})`}`;
  },
};

const resources: NodeFilter = {
  name: "resources",
  // A task without reservations fits on any node, on an overcommitted one too.
  admits: ({ reservations, genericReservations }, { free, freeGeneric }) =>
    fits(reservations.nanoCpus, free.nanoCpus) &&
    fits(reservations.memoryBytes, free.memoryBytes) &&
    (genericReservations.length === 0 || claimResources(freeGeneric, genericReservations) !== null),
  explain: (nodeCount) => `insufficient resources on ${nodes(nodeCount)}`,
  refusal: ({ reservations, genericReservations }, { free, freeGeneric }) => {
    const lacking: string[] = [];
    if (!fits(reservations.nanoCpus, free.nanoCpus)) {
      lacking.push(
        `it reserves ${cpus(reservations.nanoCpus)} CPUs, ${cpus(free.nanoCpus)} are free`,
      );
    }
    if (!fits(reservations.memoryBytes, free.memoryBytes)) {
      lacking.push(
        `it reserves ${mebibytes(reservations.memoryBytes)} of memory, ${mebibytes(free.memoryBytes)} are free`,
      );
    }
    const named = namedReservations(genericReservations);
    for (const one of named) {
      if (!includesResources(freeGeneric, [one]))
        lacking.push(`it reserves ${one.kind} ${one.name}, which is not free here`);
    }
    for (const { kind, value, name } of genericReservations) {
      if (name !== undefined) continue;
      const left = Math.max(0, countResources(subtractResources(freeGeneric, named), kind));
      if (!fits(value, left)) lacking.push(`it reserves ${value} ${kind}, ${left} are free`);
    }
    return lacking.join("; ");
  },
};

const constraints: NodeFilter = {
  name: "constraints",
  admits: (requirements, { node }) =>
    requirements.constraintError === null && firstUnmet(requirements.constraints, node) === null,
  explain: (nodeCount) => `scheduling constraints not satisfied on ${nodes(nodeCount)}`,
  refusal: (requirements, { node }) => {
    if (requirements.constraintError !== null) return requirements.constraintError;
    const unmet = firstUnmet(requirements.constraints, node);
    if (unmet === null) return "";
    const value = nodeValue(unmet, node);
    if (value === null) return `${formatConstraint(unmet)} names no property of a node`;
    return `${formatConstraint(unmet)} does not hold: ${unmet.key} is "${value}"`;
  },
};

const platform: NodeFilter = {
  name: "platform",
  admits: ({ platforms }, { node }) => {
    if (platforms.length === 0) return true;
    const { description } = node;
    return description !== null && platforms.some((wanted) => runsOn(wanted, description));
  },
  explain: (nodeCount) => `unsupported platform on ${nodes(nodeCount)}`,
  refusal: ({ platforms }, { node }) => {
    const wanted = platforms.map((p) => `${p.os || "any"}/${p.architecture || "any"}`).join(", ");
    const has = node.description;
    return `the image is for ${wanted}, the node is ${has === null ? "unknown" : `${has.os}/${has.architecture}`}`;
  },
};

const hostPort: NodeFilter = {
  name: "host port",
  admits: (requirements, { hostPorts }) =>
    !requirements.hostPorts.some((port) => hostPorts.has(port)),
  explain: (nodeCount) => `host-mode port already in use on ${nodes(nodeCount)}`,
  refusal: (requirements, { hostPorts }) =>
    `another task on it has port ${requirements.hostPorts.filter((port) => hostPorts.has(port)).join(", ")}`,
};

const encryption: NodeFilter = {
  name: "encryption",
  admits: ({ isEncrypted }, { node }) => !isEncrypted || canEncrypt(node),
  explain: (nodeCount) => `encrypted networks not supported on ${nodes(nodeCount)}`,
  refusal: (_demand, { node }) =>
    `it has an encrypted network, and ${node.description?.encryptionProblem ?? "the node is of an earlier release"}`,
};

const maxReplicas: NodeFilter = {
  name: "max replicas",
  admits: (requirements, { serviceTasks }) =>
    requirements.maxReplicas === 0 || serviceTasks < requirements.maxReplicas,
  explain: () => "max replicas per node limit exceed",
  refusal: (requirements, { serviceTasks }) =>
    `it has ${serviceTasks} tasks of the service, at most ${requirements.maxReplicas} are allowed`,
};

const company: NodeFilter = {
  name: "affinity",
  admits: ({ company: { near, apart }, serviceName }, { services, shunned }) =>
    near.every((name) => services.has(name)) &&
    !apart.some((name) => services.has(name)) &&
    !shunned.has(serviceName),
  explain: (nodeCount) => `service affinity not satisfied on ${nodes(nodeCount)}`,
  refusal: ({ company: { near, apart } }, { services }) => {
    const missing = near.find((name) => !services.has(name));
    if (missing !== undefined) return `it has no task of ${missing}`;
    const present = apart.find((name) => services.has(name));
    if (present !== undefined) return `it has a task of ${present}`;
    return "a task on it is to be apart from this service";
  },
};

/** The first that refuses is the one that is told. */
export const filters: readonly NodeFilter[] = [
  ready,
  resources,
  constraints,
  platform,
  encryption,
  hostPort,
  maxReplicas,
  company,
];

/** The first filter that keeps the group off the node; null when it may go there. */
export function refusingFilter(
  requirements: TaskRequirements,
  candidate: Candidate,
): NodeFilter | null {
  for (const filter of filters) {
    if (!filter.admits(requirements, candidate)) return filter;
  }
  return null;
}

/** Names that Go and `uname -m` have for one architecture. */
const architectureNames: ReadonlyMap<string, string> = new Map([
  ["x86_64", "amd64"],
  ["aarch64", "arm64"],
]);

function runsOn(wanted: Platform, has: Platform): boolean {
  const os = wanted.os === "" || wanted.os.toLowerCase() === has.os.toLowerCase();
  const architecture =
    wanted.architecture === "" || goName(wanted.architecture) === goName(has.architecture);
  return os && architecture;
}

function goName(architecture: string): string {
  const lower = architecture.toLowerCase();
  return architectureNames.get(lower) ?? lower;
}

function fits(reserved: number, free: number): boolean {
  return reserved === 0 || reserved <= free;
}

function nodes(count: number): string {
  return count === 1 ? "1 node" : `${count} nodes`;
}

function cpus(nanoCpus: number): string {
  return String(Number((nanoCpus / 1e9).toFixed(3)));
}

function mebibytes(bytes: number): string {
  return `${Number((bytes / 1024 ** 2).toFixed(1))} MiB`;
}
