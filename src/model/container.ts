/** A container on this node, with the data that `docker ps` and `docker inspect` report. */

import type { InstantMs } from "../lib/clock.ts";
import type { ContainerOptions } from "./container-options.ts";
import type { HostConfig } from "./host-config.ts";
import type { PublishedPort } from "./port.ts";
import type { Limits } from "./resources.ts";
import type { SelinuxLabels } from "./selinux.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec, HealthConfig, Mount } from "./task.ts";
import type { TaskDevices } from "./task-devices.ts";
import type { IdMapping, UserNamespaceRequest } from "./user-namespace.ts";

export interface ContainerHealth {
  readonly status: "starting" | "healthy" | "unhealthy";
  /** The number of consecutive failures. */
  readonly failingStreak: number;
  /** The most recent results, oldest first. */
  readonly results: readonly {
    readonly startedAtMs: number;
    readonly endedAtMs: number;
    readonly exitCode: number;
    readonly output: string;
  }[];
}

/** A mount in a container. For a volume, the source is always the volume's name. */
export interface MountPoint extends Mount {
  /** True for a volume that was created for this container and is removed with it. */
  readonly isAnonymous: boolean;
  /** The path of a volume's data on the node. Null for other kinds of mounts. */
  readonly hostPath: string | null;
  /** The image of an image mount or of a volume's files, as it was resolved when the container was created. */
  readonly imageId?: string;
  /** The plugin that provides the volume. It is not stored: see `Volumes.describeMounts`. */
  readonly driver?: string;
  /** The propagation for a bind mount that does not specify one. Defaults to rprivate. */
  readonly defaultPropagation?: "rslave";
}

export interface Container {
  /** 64 hex digits. */
  readonly id: string;
  /** The name, without the leading slash. */
  readonly name: string;
  readonly imageRef: string;
  readonly imageId: string;
  /** The spec that the container was created from, without credentials. */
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
  /** The AppArmor profile of the current or last run. Absent or empty if no profile was applied. */
  readonly appArmorProfile?: string;
  /** Absent if the container was created or last started without `selinux-enabled`. */
  readonly selinuxLabels?: SelinuxLabels;
  /** The health check from the service and the image. Null if neither defines one. */
  readonly healthcheck: HealthConfig | null;
  /** Null if the container has no health check or has not started yet. */
  readonly health: ContainerHealth | null;
  readonly mounts: readonly MountPoint[];
  readonly limits: Limits;
  readonly readOnly: boolean;
  readonly capabilityAdd: readonly string[];
  readonly capabilityDrop: readonly string[];
  readonly state: "created" | "running" | "exited" | "dead";
  /** True if the container is running but its processes are frozen. */
  readonly paused: boolean;
  readonly pid: number;
  readonly startedAt: InstantMs | null;
  readonly finishedAt: InstantMs | null;
  readonly exitCode: number;
  readonly oomKilled: boolean;
  /** The reason why the container failed to start, or an empty string. */
  readonly error: string;
  /** True if the monitor stopped the container of a task because its lease was not renewed. */
  readonly leaseExpired?: true;
  readonly logPath: string;
  /** The directory into which the monitor links the files of a task's log. */
  readonly logArchiveDirectory?: string;
  /** The limit of a task's writable layer. Use `getLayerLimit`, which covers all containers. */
  readonly layerBytesMax?: number;
  /**
   * The directory for the container's files, such as `hosts`. Defaults to the directory of
   * `logPath`.
   */
  readonly directory?: string;
  /** The ports and volumes that the image declares, if any. */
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
    /** Absent if the interface has no IPv6 address. */
    readonly ipv6?: {
      readonly address: string;
      readonly prefixLength: number;
      readonly gateway: string;
    };
    /** True for the ingress network, which only carries traffic to published ports. */
    readonly ingress?: boolean;
    /**
     * True for the interface on `docker_gwbridge`, which the node adds and `docker inspect` does
     * not show.
     */
    readonly isGateway?: true;
    /** The interface name. Defaults to `ethN`, where N is the index in this list. */
    readonly interfaceName?: string;
    /** The sysctls of the interface, if any. */
    readonly sysctls?: readonly string[];
    /** True if a sysctl disables IPv6 on the interface. */
    readonly ipv6Disabled?: true;
  }[];
  /** True if the container runs in the host's network namespace. */
  readonly hostNetwork?: boolean;
  /** The host ports that are published to the container, with their allocated numbers. */
  readonly ports?: readonly PublishedPort[];
  /**
   * The host config of a standalone container. Absent for a task's container. Only standalone
   * containers can be restarted after they exit.
   */
  readonly host?: HostConfig;
  /** Set for a task that mounts volumes. */
  readonly volumeUse?: TaskVolumeUse;
  /** The name of the OCI runtime. If absent, the container uses the built-in one. */
  readonly runtime?: string;
  /** If absent, the container followed `userns-remap` when it was created. */
  readonly userNamespace?: UserNamespaceRequest;
  /** The IDs of the container's user namespace. If absent, it has the host's IDs. */
  readonly idMapping?: IdMapping;
  /** True if `pid` is a sandbox such as gVisor, which hides the container's files from the host. */
  readonly sandboxed?: boolean;
  /** The CDI devices that no other task may use while this container runs. */
  readonly reservedDevices?: readonly string[];
  /** The devices of a task, if any. */
  readonly devices?: TaskDevices;
  /** The options of a task, if any. Use `getHostConfig`, which covers all containers. */
  readonly options?: ContainerOptions;
  /** The number of restarts by the restart policy since the last manual start. Defaults to 0. */
  readonly restartCount?: number;
  /** True if the container has exited and its restart policy is about to restart it. */
  readonly restarting?: boolean;
  /**
   * True if an update has set the PID limit. `docker inspect` then shows 0 instead of null when
   * there is no limit.
   */
  readonly hasUpdatedPids?: boolean;
  /**
   * True if a user stopped the container, so that the `unless-stopped` policy does not restart it.
   */
  readonly stoppedByUser?: boolean;
}

/** What the service of a task means for the volumes that the task mounts. */
export interface TaskVolumeUse {
  readonly stack: string | null;
  /** True if the service is exclusive, so that the task shares no volume with another writer. */
  readonly isExclusive: boolean;
  /** True for a release step or a command, which is not one of the service's replicas. */
  readonly isOneOff?: true;
  /** Set if the stack expires. See `Volume.lifetimeId`. */
  readonly lifetimeId?: string;
  /** The volumes that had no files before the container. Only a project's replica has the field. */
  readonly emptyVolumes?: readonly string[];
}

/** The label that marks build containers. */
export const buildLabel = "shoal.build";
/** The value of `buildLabel` on a container that may be kept after it exits. */
export const keepableLabelValue = "may-remain";

/** Returns true for the container of a build step, unless the build has left it to the user. */
export function isOwnedByBuilder({ spec, state }: Pick<Container, "spec" | "state">): boolean {
  const value = spec.labels[buildLabel];
  return value !== undefined && !(value === keepableLabelValue && state === "exited");
}

/** Returns true for the container of a task that has ended. It never runs again. */
export function isFinishedTask({ host, state }: Pick<Container, "host" | "state">): boolean {
  return host === undefined && state === "exited";
}
