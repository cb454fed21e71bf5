/**
 * A node of the swarm: the description that it reports, and the state that the managers keep for
 * it.
 */

import type { MeshMember, MeshStatus } from "./mesh.ts";
import type { NodeDevice } from "./resources.ts";
import { type GenericResource, noResources, type Resources } from "./resources.ts";
import type { Labels, Stored } from "./stored.ts";
import type { UserNamespaceSupport } from "./user-namespace.ts";
import type { VolumeDriverStatus } from "./volume-driver.ts";

/** The maximum length of `NodeDescription.otherAddresses`. */
export const otherAddressesMax = 4;

export type NodeRole = "worker" | "manager";
export type Availability = "active" | "pause" | "drain";
/** The digests that identify a node's current certificate. */
export interface CertificateDigests {
  /** The digest of the root certificate that the node trusts, in the format used in join tokens. */
  readonly trustRoot: string;
  /** SHA-256 of the public key that signed the certificate, hexadecimal. */
  readonly issuerKey: string;
  /** SHA-256 of the node's own public key, hexadecimal. */
  readonly key: string;
}
/**
 * What a condition means for placement. An avoided node gets only the tasks that fit nowhere else,
 * and a blocked node gets none. No condition stops a running task.
 */
export type ConditionEffect = "warn" | "avoid" | "block";
/** A problem of a node that is alive. See node-conditions.ts. */
export interface NodeCondition {
  /** One of `conditionKinds`, or a kind that a later release has added. */
  readonly kind: string;
  readonly effect: ConditionEffect;
  /** The measurement, such as "the disk has 12 MB of 600 MB free". */
  readonly message: string;
  /**
   * The largest consumer of what is short, or the mount that is dead. It can name any stack's
   * objects, so users do not see it.
   */
  readonly cause?: string;
  /** The ID of the task that has used up the disk's space or inodes, if one has. */
  readonly filledBy?: string;
}
/** The description that a node sends in its session. */
export interface NodeDescription {
  readonly hostname: string;
  readonly os: string;
  /** The architecture as reported by `uname -m`, such as x86_64. */
  readonly architecture: string;
  readonly resources: Resources;
  readonly genericResources: readonly GenericResource[];
  readonly engineVersion: string;
  readonly engineLabels: Labels;
  /** The address on which the node receives overlay traffic. An IPv6 address requires the mesh. */
  readonly dataPathAddress: string;
  /**
   * The node's stable addresses of the family that it does not advertise, best first. Absent if it
   * has none, or runs an earlier release.
   */
  readonly otherAddresses?: readonly string[];
  /** The cluster port at `otherAddresses`. Absent if the node listens on one address only. */
  readonly otherAddressesPort?: number;
  /**
   * True if `dataPathAddress` is not assigned to any of the node's interfaces, for example behind
   * 1:1 NAT.
   */
  readonly externalDataPath?: true;
  /** The MTU of the network path to other nodes, or of the mesh, in bytes. */
  readonly underlayMtu: number;
  /** The destinations of the node's routes, in CIDR notation. New subnets must not overlap them. */
  readonly routes: readonly string[];
  /**
   * The addresses of the node's name servers, if known. Automatically allocated subnets avoid them.
   */
  readonly nameServers?: readonly string[];
  /** Absent for nodes of earlier releases, which do not support root certificate rotation. */
  readonly certificate?: CertificateDigests;
  /**
   * The reason why the node cannot encrypt overlay networks, or null if it can. Absent for earlier
   * releases, which do not support encryption.
   */
  readonly encryptionProblem?: string | null;
  /** Absent in the first two releases. Read it with the functions of feature-level.ts. */
  readonly featureLevel?: number;
  /** The volume plugins on the node. Absent if it has none. */
  readonly volumeDrivers?: readonly VolumeDriverStatus[];
  /** The CDI devices that tasks can reserve. Absent if the node has none. */
  readonly devices?: readonly NodeDevice[];
  /** The installed OCI runtimes besides the built-in one. Absent if it has none. */
  readonly runtimes?: readonly string[];
  /** Absent in earlier releases, which run every container with the host's IDs. */
  readonly userNamespaces?: UserNamespaceSupport;
  /** The node gives containers SELinux labels. */
  readonly selinux?: true;
  /** Absent if the node has none, or runs an earlier release. */
  readonly conditions?: readonly NodeCondition[];
  /** The part of `resources.memoryBytes` that tasks cannot reserve. Absent in earlier releases. */
  readonly reservedMemoryBytes?: number;
  /** Absent unless the node is an entry node. */
  readonly httpProxy?: HttpProxyStatus;
  /** Absent in earlier releases. */
  readonly boot?: BootStatus;
  /** Absent unless the node is distant from the leader. See distance/model/round-trip.ts. */
  readonly roundTrip?: RoundTrip;
  /** Absent unless the swarm has the mesh. */
  readonly mesh?: MeshStatus;
}
/** The round trip of a node's session to the leader, including a follower that relays it. */
export interface RoundTrip {
  readonly medianMs: number;
  /** The median deviation from `medianMs`. */
  readonly variationMs: number;
}
export interface BootStatus {
  /** Changes with each boot of the host. */
  readonly id: string;
  /** Why the daemon cannot reboot its host. Absent if it can. */
  readonly problem?: string;
  /** True if an update of the operating system requires a reboot. */
  readonly isRebootRequired?: true;
  /** The last order to reboot that the node could not carry out. */
  readonly failedOrder?: { readonly id: string; readonly error: string } | undefined;
}
export interface HttpProxyStatus {
  /** True if the proxy runs and has both of its ports. */
  readonly isServing: boolean;
  /** What is wrong and what to do, or null. A proxy with a problem may still serve its last routes. */
  readonly problem: string | null;
  /** Absent unless this node is to hold the swarm's shared address. */
  readonly address?: SharedAddressStatus;
}
export interface SharedAddressStatus {
  readonly ip: string;
  /** True if one of the node's interfaces has the address. */
  readonly isHeld: boolean;
  /** Why the address is not held or not announced, or null. */
  readonly problem: string | null;
}
/** A node's resource utilization. Each value is between 0 and 1. */
export interface NodeLoad {
  /** The utilization of all CPUs combined. */
  readonly cpuShare: number;
  /** The share of memory that is no longer available to processes. */
  readonly memoryShare: number;
}
export interface NodeSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly role: NodeRole;
  readonly availability: Availability;
}
export interface ManagerRecord {
  /** The Raft peer ID. The node gets a new one each time it becomes a manager. */
  readonly raftId: string;
  /** The `host:port` of the manager's cluster listener. */
  readonly address: string;
}
/** The record that the leader keeps about a node that is down. */
export interface NodeSilence {
  /** The node has been down for at least this long. See manager/silence-controller.ts. */
  readonly elapsedMs: number;
  /** True if the node went silent at the same time as more than a third of all nodes. */
  readonly isMassOutage: boolean;
  /** True if the node announced that it is leaving the swarm. No task waits for it to return. */
  readonly hasLeft?: true;
}
export interface Node extends Stored {
  readonly spec: NodeSpec;
  readonly description: NodeDescription | null;
  /** A `disconnected` node has stopped its daemon. Its tasks stay in service, and it gets no new ones. */
  readonly state: "unknown" | "ready" | "down" | "disconnected";
  /**
   * Use `isShuttingDown` to read this field, because a leader of an earlier release does not clear
   * it.
   */
  readonly hostShutdown?: boolean;
  /** Set while the node is down. */
  readonly silence?: NodeSilence | null;
  readonly stateMessage: string;
  /** The node's IP address as seen by the managers. */
  readonly address: string;
  /** `host:port` where this node listens for managers. */
  readonly clusterAddress: string;
  /** The role that placement constraints see. It equals spec.role, except in rows that an earlier release wrote. */
  readonly role: NodeRole;
  /** Set while the node is a manager, including during its promotion and demotion. */
  readonly manager: ManagerRecord | null;
  /**
   * The SHA-256 digest of the node's public key at its last demotion. Absent if the key is unknown
   * or the node was never demoted.
   */
  readonly demotedKey?: string;
  /**
   * The row version at which the spec last changed. A client that read this version or a later one
   * has the current spec.
   */
  readonly changedVersion: number;
  /**
   * The node's address on the ingress network, which it uses to forward external clients to tasks.
   * Null until it is allocated.
   */
  readonly ingressAddress: string | null;
  /** Set while the swarm has the mesh, once the node has reported its key. */
  readonly mesh?: MeshMember | null;
}

/** Returns true if the node's host is shutting down. Its tasks are then stopped and replaced. */
export function isShuttingDown(node: Node | undefined): boolean {
  return node?.state === "disconnected" && node.hostShutdown === true;
}

/** Returns the fields of a node's row that change when it stops being a manager. */
export function withoutManager(node: Node): Pick<Node, "role" | "manager" | "demotedKey"> {
  const demotedKey = node.description?.certificate?.key;
  return { role: "worker", manager: null, ...(demotedKey !== undefined && { demotedKey }) };
}

/** Returns the resources that the scheduler may give to tasks. */
export function allocatableResources({ description }: Pick<Node, "description">): Resources {
  if (description === null) return noResources;
  const { resources, reservedMemoryBytes } = description;
  if (reservedMemoryBytes === undefined) return resources;
  return { ...resources, memoryBytes: resources.memoryBytes - reservedMemoryBytes };
}

/**
 * Returns whether clients may reach services through the node. Its kernel keeps routing when its
 * daemon has failed or is cut off from the managers, so it counts until it has been down for `downMsMax`.
 */
export function mayStillRoute({ state, silence, description }: Node, downMsMax: number): boolean {
  if (description === null) return false;
  return state !== "down" || !(silence?.hasLeft || (silence?.elapsedMs ?? 0) >= downMsMax);
}
