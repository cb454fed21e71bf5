/** The backend contract for information about the node, and for its dashboard. */
import type { CgroupSupport } from "../model/cgroup-support.ts";
import type { Cluster } from "../model/cluster.ts";
import type { EngineEvent } from "../model/event.ts";
import type { Proxies } from "../model/proxies.ts";
import type { GenericResource } from "../model/resources.ts";

export interface DashboardBackend {
  /** An address that signs one browser in, once. Throws where there is no dashboard. */
  link(): Promise<string>;
  /** Ends every sign-in and unused link, on all managers. */
  signOutAll(): Promise<void>;
}

export type LocalSwarmState = "inactive" | "pending" | "active" | "error" | "locked";
export interface LocalSwarm {
  readonly state: LocalSwarmState;
  readonly nodeId: string;
  readonly nodeAddress: string;
  readonly error: string;
  /** This node is a manager. */
  readonly controlAvailable: boolean;
  readonly managers: readonly { readonly nodeId: string; readonly address: string }[];
  /** Counted on managers; 0 on workers. */
  readonly nodeCount: number;
  readonly managerCount: number;
  /** On managers that can be asked; null otherwise. */
  readonly cluster: Cluster | null;
  /** Sentences for the warnings of `docker info`. */
  readonly warnings: readonly string[];
}
export interface SystemInfo {
  /** The configured addresses of `host-gateway`. Absent or empty: the default address. */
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
  /** Their numbers as the kernel lists them: `0-3,8`. */
  readonly processors: string;
  /** As `processors`, of its memory. */
  readonly memoryNodes: string;
  readonly memoryBytes: number;
  /** Of the data root's file system, in docker's word: `extfs`. */
  readonly fileSystem: string;
  readonly dataRoot: string;
  readonly cgroupVersion: "1" | "2";
  readonly cgroups: CgroupSupport;
  readonly ipv4Forwarding: boolean;
  /** Containers get the default AppArmor profile. */
  readonly appArmor: boolean;
  /** Whether the data root's file system reports the types of directory entries; null if this could not be checked. */
  readonly supportsDType: boolean | null;
  readonly storageDriver: string;
  readonly labels: readonly string[];
  readonly genericResources: readonly GenericResource[];
  /** Of containers that name none. */
  readonly logDriver: string;
  /** URLs, asked before Docker Hub. */
  readonly registryMirrors: readonly string[];
  /** `host`, `host:port` or CIDR. */
  readonly insecureRegistries: readonly string[];
  /** The URLs may contain credentials. */
  readonly proxies: Proxies;
  readonly debug: boolean;
  readonly startedAtMs: number;
  /** Of the native core; null while it is not connected. */
  readonly coreVersion: string | null;
  /** Warnings about dangerous settings; each begins with "WARNING: ". */
  readonly warnings: readonly string[];
}
export interface SystemBackend {
  info(): Promise<SystemInfo>;
  /** Cheap: read for every ping. */
  swarm(): LocalSwarm;
  /** Past events since `sinceNs` that are still held, then live ones until `untilNs` or `signal`. */
  events(query: {
    readonly sinceNs: bigint | null;
    readonly untilNs: bigint | null;
    readonly signal: AbortSignal;
  }): AsyncIterable<EngineEvent>;
  diskUsage(): Promise<{ readonly layersBytes: number }>;
}
