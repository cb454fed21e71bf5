/** This node's defaults for containers: dockerd's `default-ulimits`, `init`, `default-ipc-mode` and `default-cgroupns-mode`. */
import type { HostConfig } from "../model/host-config.ts";
import type { ContainerSpec } from "../model/task.ts";

export interface ContainerDefaults {
  readonly ulimits: ContainerSpec["ulimits"];
  readonly init: boolean;
  /** Absent or empty: private. */
  readonly ipcMode?: string;
  /** Absent or empty: private. */
  readonly cgroupnsMode?: string;
}

/** The modes are stored with the container, so a later change of the defaults does not affect it. */
export function withDefaultModes(host: HostConfig, defaults?: ContainerDefaults): HostConfig {
  return {
    ...host,
    ipcMode: host.ipcMode || (defaults?.ipcMode ?? ""),
    cgroupnsMode: host.cgroupnsMode || (defaults?.cgroupnsMode ?? ""),
  };
}

/** A container's own limits stand over the node's of the same name. */
export function withDefaults(spec: ContainerSpec, defaults: ContainerDefaults): ContainerSpec {
  const own = new Set(spec.ulimits.map(({ name }) => name));
  return {
    ...spec,
    ulimits: [...spec.ulimits, ...defaults.ulimits.filter(({ name }) => !own.has(name))],
    ...(spec.init === null && defaults.init && { defaultInit: true }),
  };
}
