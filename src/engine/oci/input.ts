/** The input from which a container's OCI configuration is generated. */
import type { HostConfig } from "../../model/host-config.ts";
import type { ImageConfig } from "../../model/image.ts";
import type { Limits } from "../../model/resources.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { HostParts } from "./host-resources.ts";
import type { Joins } from "./namespaces.ts";
import type { ContainerUser } from "./user.ts";

export interface OciInput {
  readonly containerId: string;
  readonly image: ImageConfig;
  readonly spec: ContainerSpec;
  readonly limits: Limits | null;
  readonly user: ContainerUser;
  readonly hostname: string;
  /** The most open files that this machine gives a process. */
  readonly openFilesMax: number;
  /** Absent or empty: none. */
  readonly appArmorProfile?: string | undefined;
  /** Hidden, because programs could tell by them what others on this machine compute (GHSA-6fw5-f8r9-fgfm). */
  readonly heatPaths: readonly string[];
  /** A program of this machine that is process 1 where one is wanted: it takes care of orphans. */
  readonly initPath: string;
  /** True: no network namespace of its own. */
  readonly hostNetwork: boolean;
  /** `/NAME` under each cgroup hierarchy. */
  readonly cgroupParent: string;
  /** Where /etc/hosts, /etc/hostname and /etc/resolv.conf lie on the host. */
  readonly etc: {
    readonly hosts: string;
    readonly hostname: string;
    readonly resolvConf: string;
  };
  /** Options of a container that a user made; absent: a task's. */
  readonly host?: HostConfig;
  /** Parts of this machine that its options name (`findHostParts`). */
  readonly hostParts?: HostParts;
  /** Where its /dev/shm lies on the host, if it shares one; absent: its own. */
  readonly sharedMemory?: string;
  /** Namespaces of other containers that it joins. Absent: none. */
  readonly joins?: Joins;
  /** Secrets and configs: where they are mounted, and where they lie on the host. */
  readonly files: readonly { readonly target: string; readonly path: string }[];
}
