/** All networks of one node, for as long as its daemon lives: those of its tasks, and those of the containers that users make. */
import type { ContainerNetworks } from "../../engine/containers/networks.ts";
import type { NativeCore } from "../../engine/native-core.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { EngineEvent } from "../../model/event.ts";
import type { NetworkCheckReply, NetworkCheckRequest } from "../../wire/session.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import { UserContainerNetworks } from "./container-networks.ts";
import type { HostFirewall } from "./host-firewall.ts";
import { checkNetworks } from "./network-check.ts";
import { hostGatewayAddress, ingressUserId, layoutWarnings } from "./network-layout.ts";
import { NetworkReconciler } from "./network-reconciler.ts";
import { NetworkUsers } from "./network-users.ts";
import type { Networks } from "./networks.ts";
import type { PlaceManagers } from "./overlay-attachments.ts";
import { TaskNetworks } from "./task-networks.ts";

export interface NodeNetworks {
  readonly containers: ContainerNetworks;
  /** Ids of the tasks and containers that are attached to a network. */
  usersOf(networkId: string): readonly string[];
  /** Applies the creation or removal of a local network. Returns why its bridge could not be created, or null. */
  applyLocal(networkId: string): Promise<string | null>;
  /** Returns the address at which containers reach the host. */
  hostGateway(): string;
  /** Returns warnings for `docker info`. */
  warnings(): readonly string[];
  /** Tries the ways to other nodes; `connects` tells whether a cluster port is open. */
  check(
    request: NetworkCheckRequest,
    connects: (address: string) => Promise<boolean>,
  ): Promise<NetworkCheckReply>;
  /** For the agent of a swarm that this node is in. It takes the place of the one before. */
  ofTasks(): Networks;
  /** Containers of users give back their places on networks of the cluster, which this node is about to leave. */
  leaveCluster(): Promise<void>;
  /** From now on the kernel is made to be as wanted: tasks and containers that run already have been adopted. */
  start(): void;
  /** Reads the kernel's state again, because another program has changed it. */
  reread(): void;
  /** The kernel stays as it is: containers go on. */
  stop(): void;
}
export interface NodeNetworksOptions {
  readonly native: NativeCore;
  readonly clock: Clock;
  readonly log: Log;
  readonly firewall?: HostFirewall;
  /** Networks that this node has for itself; the first one is for all that name none. */
  readonly locals: () => readonly LocalNetwork[];
  /** Adds `docker_gwbridge` to them, outside these subnets. */
  readonly createGateway?: (avoid: readonly string[]) => Promise<void>;
  /** For places of users' containers on networks of the cluster. */
  readonly managers: PlaceManagers;
  readonly publish: (event: Omit<EngineEvent, "timeNs">) => void;
  /** The node's name servers, for names that are not ours. */
  readonly upstreams: () => Promise<readonly string[]>;
}

export function createNodeNetworks(options: NodeNetworksOptions): NodeNetworks {
  const users = new NetworkUsers();
  const reconciler = new NetworkReconciler({ ...options, users });
  let tasks: TaskNetworks | null = null;
  const containers = new UserContainerNetworks({ ...options, reconciler, users });
  return {
    containers,
    leaveCluster: () => containers.leaveCluster(),
    check: (request, connects) =>
      checkNetworks({ native: options.native, reconciler, connects }, request),
    usersOf(networkId) {
      const isGateway = options.locals().some((one) => one.id === networkId && one.isGateway);
      const hasIngress = isGateway && reconciler.isInSwarm;
      return [...users.on(networkId).map(({ id }) => id), ...(hasIngress ? [ingressUserId] : [])];
    },
    applyLocal: (networkId) => reconciler.applyLocal(networkId),
    hostGateway: () => hostGatewayAddress(options.locals(), reconciler.current),
    warnings: () => layoutWarnings(options.locals(), reconciler),
    ofTasks() {
      tasks?.releaseAll();
      tasks = new TaskNetworks(reconciler, users, options.locals);
      return tasks;
    },
    start: () => reconciler.start(),
    reread: () => reconciler.reread(),
    stop() {
      reconciler.stop();
      options.firewall?.stop();
    },
  };
}
