/** A node: a machine that joined, what it says of itself, and what its managers decided of it. */
import type { GenericResource, Resources } from "./resources.ts";
import type { Labels, Stored } from "./stored.ts";

export type NodeRole = "worker" | "manager";
export type Availability = "active" | "pause" | "drain";
/** The certificate that a node uses, in digests. */
export interface HeldCertificate {
  /** Digest of the root certificate that the node trusts, as in join tokens. */
  readonly trustRoot: string;
  /** SHA-256 of the public key that signed the certificate, hexadecimal. */
  readonly issuerKey: string;
  /** SHA-256 of the node's own public key, hexadecimal. */
  readonly key: string;
}
/** The description that a node sends in its session. */
export interface NodeDescription {
  readonly hostname: string;
  readonly os: string;
  /** As `uname -m`: x86_64. */
  readonly architecture: string;
  readonly resources: Resources;
  readonly genericResources: readonly GenericResource[];
  readonly engineVersion: string;
  readonly engineLabels: Labels;
  /** Where VXLAN frames reach it: IPv4. */
  readonly dataPathAddress: string;
  /** No interface of the node has `dataPathAddress`, as behind 1:1 NAT. */
  readonly externalDataPath?: true;
  /** Longest packet of the path to other nodes, in bytes. */
  readonly underlayMtu: number;
  /** Destinations of its own routes, CIDR: a new subnet must not overlap one. */
  readonly routes: readonly string[];
  /** The addresses of its name servers, which automatic subnets avoid. Absent: none are known. */
  readonly nameServers?: readonly string[];
  /** Absent from nodes of earlier releases: they cannot follow a rotation of the root certificate. */
  readonly certificate?: HeldCertificate;
  /** Why it cannot encrypt networks between nodes; null: it can. Absent from nodes of earlier releases, which cannot. */
  readonly encryptionProblem?: string | null;
  /** Absent in the first two releases. Read it with the functions of feature-level.ts. */
  readonly featureLevel?: number;
}
/** How busy a machine is, each from 0 to 1. */
export interface NodeLoad {
  /** Of all its processors together. */
  readonly cpuShare: number;
  /** Memory that its programs could not have any more. */
  readonly memoryShare: number;
}
export interface NodeSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly role: NodeRole;
  readonly availability: Availability;
}
export interface ManagerRecord {
  /** Raft peer id; a new one each time the node becomes a manager. */
  readonly raftId: string;
  /** `host:port` of its cluster listener. */
  readonly address: string;
}
/** The record that the leader keeps about a node that is down. */
export interface NodeSilence {
  /** The node has been down for at least this long. See manager/silence-controller.ts. */
  readonly elapsedMs: number;
  /** More than a third of the nodes fell silent together, and this is one of them. */
  readonly isMassOutage: boolean;
  /** The node announced that it leaves the swarm, so no task waits for it. */
  readonly hasLeft?: true;
}
export interface Node extends Stored {
  readonly spec: NodeSpec;
  readonly description: NodeDescription | null;
  /** A `disconnected` node has stopped its daemon. Its tasks stay in service, and it gets no new ones. */
  readonly state: "unknown" | "ready" | "down" | "disconnected";
  /** Read it with `isShuttingDown`: a leader of an earlier release does not clear it. */
  readonly hostShutdown?: boolean;
  /** Set while the node is down. */
  readonly silence?: NodeSilence | null;
  readonly stateMessage: string;
  /** Address the managers see it under: IPv4. */
  readonly address: string;
  /** `host:port` where this node listens for managers. */
  readonly clusterAddress: string;
  /** The role that placement constraints see. It equals spec.role, except in rows that an earlier release wrote. */
  readonly role: NodeRole;
  /** While it is, or becomes, or stops being, a manager. */
  readonly manager: ManagerRecord | null;
  /** SHA-256 of the public key that the node had when it last stopped being a manager. Absent: unknown, or never demoted. */
  readonly demotedKey?: string;
  /** Version of the row when its spec was last changed: who read a later one knows the spec. */
  readonly changedVersion: number;
  /** Its own address on the ingress network, from which it asks tasks for clients outside; null until it has one. */
  readonly ingressAddress: string | null;
}

/** Returns true if the node's host is shutting down. Its tasks are then stopped and replaced. */
export function isShuttingDown(node: Node | undefined): boolean {
  return node?.state === "disconnected" && node.hostShutdown === true;
}

/** The fields of a node's row that change when it stops being a manager. */
export function withoutManager(node: Node): Pick<Node, "role" | "manager" | "demotedKey"> {
  const demotedKey = node.description?.certificate?.key;
  return { role: "worker", manager: null, ...(demotedKey !== undefined && { demotedKey }) };
}
