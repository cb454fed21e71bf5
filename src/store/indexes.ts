/** The indexes of each table, and which of them are unique. */
import type { Cluster } from "../model/cluster.ts";
import { parseDependencies } from "../model/depends-on.ts";
import { needsEndpointAllocation } from "../model/endpoint.ts";
import type { HostedManifest } from "../model/hosted-manifest.ts";
import type { Network } from "../model/network.ts";
import type { Node } from "../model/node.ts";
import { rebalanceMode } from "../model/placement-labels.ts";
import { portKey } from "../model/port.ts";
import type { Config, Secret } from "../model/secret.ts";
import type { Service } from "../model/service.ts";
import { slotKey, type Task } from "../model/task.ts";
import type { Indexes, TableName, Tables } from "./types.ts";

export interface IndexDefinition<R> {
  /** Not null: at most one row may hold a value of it, and this is what a second one is told. */
  readonly unique: "name-taken" | "stale" | null;
  /** The values under which `row` is found; none: it is not in this index. */
  valuesOf(row: R): readonly string[];
}

export type TableIndexes = {
  readonly [T in TableName]: { readonly [I in Indexes[T]]: IndexDefinition<Tables[T]> };
};

/** Names are unique whatever their case (swarmkit manager/state/store/services.go); hostnames are not unique at all. */
export const tableIndexes: TableIndexes = {
  clusters: {
    name: { unique: "name-taken", valuesOf: (row: Cluster) => [row.spec.name.toLowerCase()] },
  },
  nodes: {
    hostname: {
      unique: null,
      valuesOf: (row: Node) =>
        row.description === null ? [] : [row.description.hostname.toLowerCase()],
    },
    // One value, "yes": every join and every session asks for the managers.
    manager: { unique: null, valuesOf: (row: Node) => (row.manager === null ? [] : ["yes"]) },
    // "yes" or "no": every join asks for both.
    "has-ingress-address": {
      unique: null,
      valuesOf: (row: Node) => [row.ingressAddress === null ? "no" : "yes"],
    },
  },
  services: {
    name: { unique: "name-taken", valuesOf: (row: Service) => [row.spec.name.toLowerCase()] },
    mode: { unique: null, valuesOf: (row: Service) => [row.spec.mode.kind] },
    // Also those on which only the service itself has an address.
    network: { unique: null, valuesOf: networksOfService },
    secret: { unique: null, valuesOf: (row: Service) => idsOf(row.spec.task.container.secrets) },
    config: { unique: null, valuesOf: (row: Service) => idsOf(row.spec.task.container.configs) },
    // Two services that were given one port from one view: the later one is to be given another.
    published: { unique: "stale", valuesOf: ingressPortsOf },
    // Names of services that its tasks wait for.
    dependency: {
      unique: null,
      valuesOf: (row: Service) => [
        ...new Set(parseDependencies(row.spec.labels).flatMap(({ serviceNames }) => serviceNames)),
      ],
    },
    // One value, "yes": who gives endpoints must not look at every service.
    "lacks-endpoint": {
      unique: null,
      valuesOf: (row: Service) => (needsEndpointAllocation(row) ? ["yes"] : []),
    },
    // One value, "yes": asked for by a user, or always by a label.
    rebalances: {
      unique: null,
      valuesOf: (row: Service) =>
        row.isRebalancing === true || rebalanceMode(row.spec) === "auto" ? ["yes"] : [],
    },
  },
  tasks: {
    service: { unique: null, valuesOf: (row: Task) => [row.serviceId] },
    node: { unique: null, valuesOf: (row: Task) => (row.nodeId === null ? [] : [row.nodeId]) },
    network: { unique: null, valuesOf: networksOf },
    slot: { unique: null, valuesOf: (row: Task) => [`${row.serviceId}/${slotKey(row)}`] },
    "waits-for": {
      unique: null,
      valuesOf: (row: Task) => (row.waitsFor === null ? [] : [row.waitsFor]),
    },
    // The observed state: who looks for what waits (new, pending) must not scan what runs.
    state: { unique: null, valuesOf: (row: Task) => [row.status.state] },
  },
  networks: {
    name: {
      unique: "name-taken",
      valuesOf: (row: Network) => (row.removed ? [] : [row.spec.name.toLowerCase()]),
    },
    // Two networks that were planned from one view chose the same numbers: the later one is to be planned again.
    vni: { unique: "stale", valuesOf: (row: Network) => [String(row.vni)] },
    subnet: { unique: "stale", valuesOf: (row: Network) => [row.subnet] },
    // One value, "yes": the cluster has one ingress network at most.
    ingress: {
      unique: "stale",
      valuesOf: (row: Network) => (row.spec.ingress && !row.removed ? ["yes"] : []),
    },
  },
  secrets: {
    name: { unique: "name-taken", valuesOf: (row: Secret) => [row.spec.name.toLowerCase()] },
  },
  configs: {
    name: { unique: "name-taken", valuesOf: (row: Config) => [row.spec.name.toLowerCase()] },
  },
  hostedManifests: {
    repository: { unique: null, valuesOf: (row: HostedManifest) => [row.repository] },
    // Two pushes of one tag at the same time: the later one is to take it from the other.
    tag: {
      unique: "stale",
      valuesOf: ({ repository, tags }: HostedManifest) => tags.map((tag) => `${repository}:${tag}`),
    },
  },
};

function networksOfService({ spec, endpoint }: Service): readonly string[] {
  const own = endpoint?.virtualAddresses.map(({ networkId }) => networkId) ?? [];
  return [...new Set([...spec.task.networks.map(targetOf), ...own])];
}

/** Networks that a task holds an address on or wants one of. */
function networksOf(task: Task): readonly string[] {
  return [
    ...task.spec.networks.map(targetOf),
    ...task.attachments.map((attachment) => attachment.networkId),
  ];
}

function idsOf(references: readonly { readonly id: string }[]): readonly string[] {
  return [...new Set(references.map(({ id }) => id))];
}

/** Ingress ports that the service holds on every node. */
function ingressPortsOf(service: Service): readonly string[] {
  const ports = service.endpoint?.ports ?? [];
  return ports.filter((port) => port.mode === "ingress" && port.published > 0).map(portKey);
}

function targetOf(attachment: { readonly target: string }): string {
  return attachment.target;
}
