/** The input from which a container's OCI configuration is generated. */

import type { HostConfig } from "../../model/host-config.ts";
import type { ImageConfig } from "../../model/image.ts";
import type { Limits } from "../../model/resources.ts";
import type { SelinuxLabels } from "../../model/selinux.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { IdMapping } from "../../model/user-namespace.ts";
import type { ResolvedDevices } from "./host-resources.ts";
import type { JoinedNamespaces } from "./namespaces.ts";
import type { ContainerUser } from "./user.ts";

export interface OciInput {
  readonly containerId: string;
  readonly image: ImageConfig;
  readonly spec: ContainerSpec;
  readonly limits: Limits | null;
  readonly user: ContainerUser;
  readonly hostname: string;
  /** The maximum number of open files for a process on this host. */
  readonly openFilesMax: number;
  /** The AppArmor profile to apply. If absent or empty, none is applied. */
  readonly appArmorProfile?: string | undefined;
  readonly selinuxLabels?: SelinuxLabels | undefined;
  /**
   * The thermal throttling counters to mask, because they are a side channel that reveals the
   * activity of other processes on the host (GHSA-6fw5-f8r9-fgfm).
   */
  readonly thermalThrottlePaths: readonly string[];
  /**
   * The host path of the init program, which runs as PID 1 and reaps orphans in containers that
   * request it.
   */
  readonly initPath: string;
  /** If true, the container uses the host's network namespace. */
  readonly hostNetwork: boolean;
  /** The parent cgroup, as a path `/NAME` in each cgroup hierarchy. */
  readonly cgroupParent: string;
  /** The host paths of the container's /etc/hosts, /etc/hostname and /etc/resolv.conf. */
  readonly etc: {
    readonly hosts: string;
    readonly hostname: string;
    readonly resolvConf: string;
  };
  /** The host config of a standalone container. Absent for a task, unless it uses devices. */
  readonly host?: HostConfig;
  /** The host devices that the host config refers to, from `resolveHostDevices`. */
  readonly resolvedDevices?: ResolvedDevices;
  /** The host path of a shared /dev/shm. If absent, the container gets a private one. */
  readonly sharedMemory?: string;
  /** If present, the container has a user namespace with these IDs. */
  readonly idMapping?: IdMapping | undefined;
  /** The namespaces of other containers to join, if any. */
  readonly joins?: JoinedNamespaces;
  /**
   * The secrets and configs, each with its mount target in the container and its path on the host.
   */
  readonly files: readonly { readonly target: string; readonly path: string }[];
}
