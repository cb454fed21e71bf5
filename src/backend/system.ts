/** The backend contract for information about the node, and for its dashboard. */

import type { CgroupSupport } from "../model/cgroup-support.ts";
import type { Cluster } from "../model/cluster.ts";
import type { EngineEvent } from "../model/event.ts";
import type { Proxies } from "../model/proxies.ts";
import type { GenericResource } from "../model/resources.ts";
import type { OciRuntime } from "../model/runtimes.ts";
import type { TaskUsageJson } from "../model/task-usage.ts";
import type { IdMapping } from "../model/user-namespace.ts";
import type { Principal } from "./requests.ts";

/** The API paths from which a manager's dashboard reads the data of another node. */
export const taskUsagePath = "/shoal/v1/dashboard/usage";
export const taskEventsPath = "/shoal/v1/dashboard/events";

/** A change of state of a task's container. */
export interface TaskEventJson {
  /** Unix time in milliseconds. */
  readonly Time: number;
  readonly Action: string;
  /** The ID of the container. */
  readonly ID: string;
  readonly Attributes: Readonly<Record<string, string>>;
}

export interface DashboardBackend {
  /**
   * Returns a single-use sign-in URL for a user, or for an admin if `principal` is null. Throws if
   * the dashboard is not enabled.
   */
  createSignInLink(principal: Principal | null): Promise<string>;
  /** Revokes all sign-ins and unused links on all managers. */
  signOutAll(): Promise<void>;
  /** Returns the recent usage of a service's tasks on this node, and keeps the node sampling. */
  readTaskUsage(serviceId: string): readonly TaskUsageJson[];
  /** Returns the retained events of the task containers on this node. */
  readTaskEvents(): Promise<readonly TaskEventJson[]>;
}

export type LocalSwarmState = "inactive" | "pending" | "active" | "error" | "locked";
export interface LocalSwarm {
  readonly state: LocalSwarmState;
  readonly nodeId: string;
  readonly nodeAddress: string;
  readonly error: string;
  /** Whether this node is a manager. */
  readonly controlAvailable: boolean;
  readonly managers: readonly { readonly nodeId: string; readonly address: string }[];
  /** The node and manager counts are 0 on workers. */
  readonly nodeCount: number;
  readonly managerCount: number;
  /** Null unless this node is a manager that can serve requests. */
  readonly cluster: Cluster | null;
  /** The number of images of services that no registry has, and that lack their second copy. */
  readonly uncopiedImageCount?: number;
  /** The swarm-related warnings for `docker info`. */
  readonly warnings: readonly string[];
}
export interface SystemInfo {
  /** The names of the volume plugins that are available. */
  readonly volumePlugins?: readonly string[];
  /**
   * The configured addresses of `host-gateway`. If absent or empty, the default address is used.
   */
  readonly hostGatewayIps?: readonly string[];
  readonly id: string;
  readonly hostname: string;
  readonly version: string;
  readonly gitCommit: string;
  readonly builtAt: string;
  readonly kernelVersion: string;
  readonly osVersion: string;
  readonly operatingSystem: string;
  readonly architecture: string;
  readonly cpus: number;
  /** The available CPUs in the kernel's list format, such as `0-3,8`. */
  readonly processors: string;
  /** The available NUMA memory nodes, in the kernel's list format. */
  readonly memoryNodes: string;
  readonly memoryBytes: number;
  /** Docker's name for the data root's filesystem type, such as `extfs`. */
  readonly fileSystem: string;
  readonly dataRoot: string;
  readonly cgroupVersion: "1" | "2";
  readonly cgroups: CgroupSupport;
  readonly ipv4Forwarding: boolean;
  /** Whether containers run with the default AppArmor profile. */
  readonly appArmor: boolean;
  /** Whether containers get SELinux labels. */
  readonly selinux: boolean;
  /** The IDs of `userns-remap`, if it is set. */
  readonly remap?: IdMapping | undefined;
  /** Whether the data root's file system reports the types of directory entries; null if this could not be checked. */
  readonly supportsDType: boolean | null;
  readonly storageDriver: string;
  readonly labels: readonly string[];
  readonly genericResources: readonly GenericResource[];
  /** The qualified names of the node's CDI devices. */
  readonly cdiDevices: readonly string[];
  /** The runtimes that containers can select besides the built-in one. */
  readonly runtimes: readonly OciRuntime[];
  readonly defaultRuntime: string;
  /** The default log driver. */
  readonly logDriver: string;
  /** The URLs of mirrors that are tried before Docker Hub. */
  readonly registryMirrors: readonly string[];
  /** Each entry is `host`, `host:port` or a CIDR block. */
  readonly insecureRegistries: readonly string[];
  /** The URLs may contain credentials. */
  readonly proxies: Proxies;
  readonly debug: boolean;
  readonly startedAtMs: number;
  /** The version of shoal-core, or null while it is not connected. */
  readonly coreVersion: string | null;
  /** Warnings about dangerous settings; each begins with "WARNING: ". */
  readonly warnings: readonly string[];
}
export interface SystemBackend {
  info(): Promise<SystemInfo>;
  /** Must be cheap, because it is called for every ping. */
  swarm(): LocalSwarm;
  /**
   * Yields the retained events since `sinceNs`, then live events until `untilNs` is reached or
   * `signal` is aborted.
   */
  events(query: {
    readonly sinceNs: bigint | null;
    readonly untilNs: bigint | null;
    readonly signal: AbortSignal;
  }): AsyncIterable<EngineEvent>;
  diskUsage(): Promise<{ readonly layersBytes: number }>;
}

/** The name under which Shoal reports its only storage driver. */
export const storageDriver = "overlay2";
