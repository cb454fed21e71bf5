/**
 * The interface that sets up a worker's networks. network-reconciler.ts implements it in the
 * kernel, and the simulator implements it in memory.
 */

import type { Container } from "../../model/container.ts";
import type { NetworkSecrets } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Attachment } from "../../model/task.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import type { PolicyTask } from "../plan/policy.ts";
import type { MeshTunnels } from "../plan/tunnels.ts";

export interface NetworkAssignment {
  readonly revision: number;
  readonly nodeId: string;
  /** The address of this node's VXLAN tunnel endpoint (VTEP). */
  readonly localAddress: string;
  /** True if no local interface has `localAddress`, for example behind 1:1 NAT. */
  readonly isExternal?: boolean;
  /** Absent while the mesh is off. */
  readonly mesh?: MeshTunnels;
  readonly dataPathPort: number;
  readonly networks: readonly Network[];
  readonly peers: readonly NetworkPeer[];
  readonly endpoints: readonly ServiceEndpoint[];
  /** The node's tasks, with their network policies. */
  readonly tasks?: readonly PolicyTask[];
  /**
   * The secrets for encrypted networks. Absent until a manager sends them after the daemon starts.
   */
  readonly secrets?: NetworkSecrets;
  /**
   * The swarm network attachments that the managers hold for this node's standalone containers.
   * Absent until a manager sends them after the daemon starts.
   */
  readonly places?: readonly HeldAttachment[];
  /** The address of the node's HTTP proxy. Only an entry node has one. */
  readonly proxyAttachment?: Attachment;
  /** True if the ports that tasks publish in host mode are closed, because the node was removed. */
  readonly closesHostPorts?: true;
}
export interface HeldAttachment {
  readonly taskId: string;
  readonly containerId: string;
  readonly networkId: string;
}

/** The networks and ports of a container. */
export interface Networking {
  /**
   * If true, the container uses the host's network namespace and has neither networks nor ports.
   */
  readonly host: boolean;
  /** The container's networks, in the order of its interfaces. */
  readonly networks: Container["networks"];
  /** The host ports that are published to the container, with their allocated numbers. */
  readonly ports: readonly PublishedPort[];
}
export const noNetworking: Networking = { host: false, networks: [], ports: [] };

/**
 * The methods reject with ShoalErrors. The code "unavailable" means that the call can be retried.
 */
export interface Networks {
  /**
   * Takes over a task whose container existed before the daemon started. `running` means that its
   * interfaces also exist. Must be called before `start`.
   */
  adopt(task: AssignedTask, container: Networking & { readonly running: boolean }): void;
  /** Starts applying assignments to the kernel. */
  start(): void;
  stop(): void;
  /** Sets the latest assignment, which is applied asynchronously. */
  assign(assignment: NetworkAssignment): void;
  /** Resolves when every network of the task is up with all currently known peers. */
  prepare(task: AssignedTask): Promise<void>;
  /**
   * Allocates the task's node-level resources: an address on a local network, and its host ports.
   * Fails permanently if a port is in use.
   */
  connect(task: AssignedTask): Promise<Networking>;
  /**
   * Resolves when the container has its interfaces and can resolve all currently known names. Must
   * be called after `connect`.
   */
  attach(task: AssignedTask, containerId: string): Promise<void>;
  /** Releases the task's networks. */
  release(taskId: string): void;
  /** Calls `listener` with each revision once it has been fully applied. */
  onApplied(listener: (revision: number) => void): void;
}
