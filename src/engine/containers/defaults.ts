/** This node's defaults for containers: the daemon settings that apply where a container specifies nothing. */
import type { HostConfig } from "../../model/host-config.ts";
import type { ContainerSpec } from "../../model/task.ts";

export interface ContainerDefaults {
  readonly ulimits: ContainerSpec["ulimits"];
  readonly init: boolean;
  /** Absent or empty: private. */
  readonly ipcMode?: string;
  /** Absent or empty: private. */
  readonly cgroupnsMode?: string;
  /** The size of /dev/shm. Absent or 0: 64 MiB. */
  readonly shmBytes?: number;
  readonly noNewPrivileges?: boolean;
  /** Whether containers can select the nvidia runtime, or get it by default. Absent: neither. */
  readonly nvidiaRuntime?: "available" | "default";
  /** The addresses of `host-gateway` in extra hosts. Absent or empty: the node's own. */
  readonly hostGatewayIps?: readonly string[];
}

/** The modes are stored with the container, so a later change of the defaults does not affect it. */
export function withDefaultModes(host: HostConfig, defaults?: ContainerDefaults): HostConfig {
  return {
    ...host,
    ipcMode: host.ipcMode || (defaults?.ipcMode ?? ""),
    cgroupnsMode: host.cgroupnsMode || (defaults?.cgroupnsMode ?? ""),
    shmBytes: host.shmBytes || (defaults?.shmBytes ?? 0),
  };
}

/** A container's own limits stand over the node's of the same name. */
export function withDefaults(spec: ContainerSpec, defaults: ContainerDefaults): ContainerSpec {
  const own = new Set(spec.ulimits.map(({ name }) => name));
  return {
    ...spec,
    ulimits: [...spec.ulimits, ...defaults.ulimits.filter(({ name }) => !own.has(name))],
    ...(spec.init === null && defaults.init && { defaultInit: true }),
    ...(defaults.shmBytes ? { defaultShmBytes: defaults.shmBytes } : {}),
    ...(defaults.noNewPrivileges && { noNewPrivileges: true }),
  };
}

/** Returns the defaults for a standalone container, whose own no-new-privileges option overrides the daemon's. */
export function defaultsFor(host: HostConfig, defaults: ContainerDefaults): ContainerDefaults {
  const hasOwn = host.securityOptions.some((option) => /^no-new-privileges[=:]/.test(option));
  return hasOwn ? { ...defaults, noNewPrivileges: false } : defaults;
}

/** Replaces each `host-gateway` entry with one entry for each configured address. */
export function withHostGateways(
  hosts: readonly string[],
  defaults?: ContainerDefaults,
): readonly string[] {
  const addresses = defaults?.hostGatewayIps ?? [];
  return hosts.flatMap((line) => {
    const names = /^\s*host-gateway(\s.*)$/s.exec(line)?.[1];
    if (names === undefined || addresses.length === 0) return line;
    return addresses.map((address) => `${address}${names}`);
  });
}
