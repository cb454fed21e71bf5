/** The contract that makes a worker's networks: network-reconciler.ts in the kernel, the simulator in memory. */
import type { Container } from "../../model/container.ts";
import type { NetworkSecrets } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";

export interface NetworkAssignment {
  readonly revision: number;
  readonly nodeId: string;
  /** VTEP of this node. */
  readonly localAddress: string;
  /** No interface has `localAddress`, as behind 1:1 NAT. */
  readonly isExternal?: boolean;
  readonly dataPathPort: number;
  readonly networks: readonly Network[];
  readonly peers: readonly NetworkPeer[];
  readonly endpoints: readonly ServiceEndpoint[];
  /** For encrypted networks; absent: no manager has told them since this process began. */
  readonly secrets?: NetworkSecrets;
  /** Places on cluster networks that managers hold for users' containers of this node; absent: none has told them since this process began. */
  readonly places?: readonly HeldPlace[];
}
export interface HeldPlace {
  readonly taskId: string;
  readonly containerId: string;
  readonly networkId: string;
}

/** How a container is connected. */
export interface Networking {
  /** True: it has no network namespace of its own, and neither networks nor ports. */
  readonly host: boolean;
  /** In the order of its interfaces. */
  readonly networks: Container["networks"];
  /** Ports of this machine that lead to it, each with its number. */
  readonly ports: readonly PublishedPort[];
}
export const unconnected: Networking = { host: false, networks: [], ports: [] };

/** Rejections are ShoalErrors; "unavailable": not now, try again. */
export interface Networks {
  /** Takes over a task whose container was there before this process; `running`: its interfaces are, too. Before `start`. */
  adopt(task: AssignedTask, container: Networking & { readonly running: boolean }): void;
  /** From now on the kernel is made to be as assigned. */
  start(): void;
  stop(): void;
  /** The newest assignment; applied soon. */
  assign(assignment: NetworkAssignment): void;
  /** Resolves when every network of the task is up with all peers that are known now. */
  prepare(task: AssignedTask): Promise<void>;
  /** Gives the task what its node chooses: an address on the local network, and its host ports. Rejects for good when a port is taken. */
  connect(task: AssignedTask): Promise<Networking>;
  /** Resolves when the container has its interfaces, and names that are known now answer in it. After `connect`. */
  attach(task: AssignedTask, containerId: string): Promise<void>;
  /** The task needs its networks no more. */
  release(taskId: string): void;
  /** Told each revision once all of it is in force. */
  onApplied(listener: (revision: number) => void): void;
}
