/** This node's defaults for containers: the daemon settings that apply where a container specifies nothing. */

import type { HostConfig } from "../../model/host-config.ts";
import type { OciRuntime } from "../../model/runtimes.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { IdMapping } from "../../model/user-namespace.ts";

export interface ContainerDefaults {
  /** The IDs of `userns-remap`. Absent if that setting is off. */
  readonly remap?: IdMapping;
  readonly ulimits: ContainerSpec["ulimits"];
  readonly init: boolean;
  /** The default namespace mode. If absent or empty, the namespace is private. */
  readonly ipcMode?: string;
  /** The default namespace mode. If absent or empty, the namespace is private. */
  readonly cgroupnsMode?: string;
  /** The size of /dev/shm. If absent or 0, the size is 64 MiB. */
  readonly shmBytes?: number;
  readonly noNewPrivileges?: boolean;
  /**
   * Whether containers can select the nvidia runtime, or get it by default. If absent, the runtime
   * is unavailable.
   */
  readonly nvidiaRuntime?: "available" | "default";
  /** The other runtimes that containers can select. */
  readonly runtimes?: readonly OciRuntime[];
  /** The name of one of `runtimes`. If absent, the built-in runtime is the default. */
  readonly defaultRuntime?: string;
  /**
   * The addresses that `host-gateway` resolves to in extra hosts. If absent or empty, the node's
   * own address is used.
   */
  readonly hostGatewayIps?: readonly string[];
}

/**
 * Fills in the default namespace modes and /dev/shm size. They are stored with the container, so
 * changing the defaults later does not affect it.
 */
export function withDefaultModes(hostConfig: HostConfig, defaults?: ContainerDefaults): HostConfig {
  return {
    ...hostConfig,
    ipcMode: hostConfig.ipcMode || (defaults?.ipcMode ?? ""),
    cgroupnsMode: hostConfig.cgroupnsMode || (defaults?.cgroupnsMode ?? ""),
    shmBytes: hostConfig.shmBytes || (defaults?.shmBytes ?? 0),
  };
}

/**
 * Applies the node's defaults to a spec. A container's own ulimits override default ulimits of the
 * same name.
 */
export function withDefaults(spec: ContainerSpec, defaults: ContainerDefaults): ContainerSpec {
  const overridden = new Set(spec.ulimits.map(({ name }) => name));
  return {
    ...spec,
    ulimits: [...spec.ulimits, ...defaults.ulimits.filter(({ name }) => !overridden.has(name))],
    ...(spec.init === null && defaults.init && { defaultInit: true }),
    ...(defaults.shmBytes ? { defaultShmBytes: defaults.shmBytes } : {}),
    ...(defaults.noNewPrivileges && { noNewPrivileges: true }),
  };
}

/**
 * Returns the defaults for a container. If the container sets no-new-privileges itself,
 * the daemon's setting is ignored.
 */
export function defaultsFor(
  hostConfig: HostConfig,
  defaults: ContainerDefaults,
): ContainerDefaults {
  const hasOverride = hostConfig.securityOptions.some((option) =>
    /^no-new-privileges[=:]/.test(option),
  );
  return hasOverride ? { ...defaults, noNewPrivileges: false } : defaults;
}
