/** A container of this node, as `docker ps` and `docker inspect` tell it. */
import type { InstantMs } from "../lib/clock.ts";
import type { HostConfig } from "./host-config.ts";
import type { PublishedPort } from "./port.ts";
import type { Limits } from "./resources.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec, HealthConfig, Mount } from "./task.ts";
import type { TaskDevices } from "./task-devices.ts";

export interface ContainerHealth {
  readonly status: "starting" | "healthy" | "unhealthy";
  /** Failures in a row. */
  readonly failingStreak: number;
  /** The last ones, oldest first. */
  readonly results: readonly {
    readonly startedAtMs: number;
    readonly endedAtMs: number;
    readonly exitCode: number;
    readonly output: string;
  }[];
}

/** Something that is mounted in a container. A volume always has its name as the source. */
export interface MountPoint extends Mount {
  /** A volume that was made for this container, and goes with it. */
  readonly isAnonymous: boolean;
  /** Where a volume's content lies on the node; null for everything else. */
  readonly hostPath: string | null;
  /** Applies to a bind that names no propagation. Absent: rprivate. */
  readonly defaultPropagation?: "rslave";
}

export interface Container {
  /** 64 hex digits. */
  readonly id: string;
  /** Without the leading slash. */
  readonly name: string;
  readonly imageRef: string;
  readonly imageId: string;
  /** The spec that it was made from, without credentials. */
  readonly spec: ContainerSpec;
  readonly labels: Labels;
  readonly createdAt: InstantMs;
  readonly entrypoint: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly workingDir: string;
  readonly user: string;
  readonly hostname: string;
  readonly stopSignal: string;
  readonly stopTimeoutSeconds: number;
  /** The AppArmor profile of the current or last run. Absent or empty: none. */
  readonly appArmorProfile?: string;
  /** As the service and its image have it; null: neither says anything. */
  readonly healthcheck: HealthConfig | null;
  /** Null where nothing is checked, and before it has started. */
  readonly health: ContainerHealth | null;
  readonly mounts: readonly MountPoint[];
  readonly limits: Limits;
  readonly readOnly: boolean;
  readonly capabilityAdd: readonly string[];
  readonly capabilityDrop: readonly string[];
  readonly state: "created" | "running" | "exited" | "dead";
  /** Runs, and is held. */
  readonly paused: boolean;
  readonly pid: number;
  readonly startedAt: InstantMs | null;
  readonly finishedAt: InstantMs | null;
  readonly exitCode: number;
  readonly oomKilled: boolean;
  /** Why it could not start; empty otherwise. */
  readonly error: string;
  readonly logPath: string;
  /** Directory of its own files, such as `hosts`. Absent: the directory of `logPath`. */
  readonly directory?: string;
  /** The ports and volumes that its image declares. Absent: none. */
  readonly declared?: {
    readonly exposedPorts: readonly string[];
    readonly volumes: readonly string[];
  };
  readonly logDriver: { readonly name: string; readonly options: Readonly<Record<string, string>> };
  readonly networks: readonly {
    readonly networkId: string;
    readonly networkName: string;
    readonly address: string;
    readonly prefixLength: number;
    readonly gateway: string;
    readonly mac: string;
    readonly aliases: readonly string[];
    /** Absent: none. */
    readonly ipv6?: {
      readonly address: string;
      readonly prefixLength: number;
      readonly gateway: string;
    };
    /** True for the network of published ports, which containers do not use themselves. Absent: false. */
    readonly ingress?: boolean;
    /** True for its interface on `docker_gwbridge`, which the node adds and inspect does not show. Absent: false. */
    readonly isGateway?: true;
    /** Name of its interface. Absent: `eth` and its place. */
    readonly interfaceName?: string;
    /** Sysctls of its interface. Absent: none. */
    readonly sysctls?: readonly string[];
    /** A sysctl disables IPv6 on its interface. Absent: false. */
    readonly ipv6Disabled?: true;
  }[];
  /** True: it runs in the node's own network namespace. Absent: false. */
  readonly hostNetwork?: boolean;
  /** Ports of the node that lead to it, each with its number. Absent: none. */
  readonly ports?: readonly PublishedPort[];
  /** Of a container that a user made; absent: a task's. Only those with it start again after their end. */
  readonly host?: HostConfig;
  /** Devices of a task; absent: none. */
  readonly devices?: TaskDevices;
  /** Starts that its restart policy has made since it was last started by hand; absent: none. */
  readonly restartCount?: number;
  /** True: it has ended, and its restart policy starts it again soon. Absent: false. */
  readonly restarting?: boolean;
  /** True: an update has set the PID limit, so inspect shows 0 instead of null for no limit. Absent: false. */
  readonly hasUpdatedPids?: boolean;
  /** True: its user stopped it, and the restart policy `unless-stopped` lets it be. Absent: false. */
  readonly stoppedByUser?: boolean;
}
