/**
 * Docker's managed plugins. The configuration keeps Docker's field names, because it is stored in
 * registries and returned by the API in that form.
 */
import { failure } from "../lib/errors.ts";
import type { Descriptor } from "./registry.ts";

/** An item of the configuration. `Settable` lists the fields that `docker plugin set` may change. */
export interface PluginItem {
  readonly Name: string;
  readonly Description: string;
  readonly Settable: readonly string[] | null;
}
export interface PluginMount extends PluginItem {
  readonly Source: string | null;
  readonly Destination: string;
  readonly Type: string;
  readonly Options: readonly string[] | null;
}
export interface PluginDevice extends PluginItem {
  readonly Path: string | null;
}
export interface PluginConfig {
  readonly Args: PluginItem & { readonly Value: readonly string[] | null };
  readonly Description: string;
  readonly DockerVersion?: string;
  readonly Documentation: string;
  readonly Entrypoint: readonly string[] | null;
  readonly Env: readonly (PluginItem & { readonly Value: string | null })[] | null;
  readonly Interface: { readonly Socket: string; readonly Types: readonly string[] };
  readonly IpcHost: boolean;
  readonly Linux: {
    readonly AllowAllDevices: boolean;
    readonly Capabilities: readonly string[] | null;
    readonly Devices: readonly PluginDevice[] | null;
  };
  readonly Mounts: readonly PluginMount[] | null;
  readonly Network: { readonly Type: string };
  readonly PidHost: boolean;
  readonly PropagatedMount: string;
  readonly User: { readonly UID?: number; readonly GID?: number };
  readonly WorkDir: string;
  readonly rootfs?: { readonly type: string; readonly diff_ids: readonly string[] };
}
/** The values that a plugin runs with. */
export interface PluginSettings {
  readonly Args: readonly string[];
  readonly Devices: readonly PluginDevice[];
  readonly Env: readonly string[];
  readonly Mounts: readonly PluginMount[];
}
export interface PluginPrivilege {
  readonly Name: string;
  readonly Description: string;
  readonly Value: readonly string[];
}
/** One version of a plugin's files. An upgrade replaces it. */
export interface PluginContent {
  /** The name of the directory that holds the blobs and the unpacked layers. */
  readonly directoryName: string;
  readonly config: PluginConfig;
  readonly configBlob: Descriptor;
  /** The layer blobs, lowest first. */
  readonly layers: readonly Descriptor[];
}
export interface Plugin {
  /** 64 hex digits. It is also the ID of the plugin's container in the core. */
  readonly id: string;
  /** The name with its tag, such as `rclone:latest`. It is also the name of the volume driver. */
  readonly name: string;
  /** The reference that the plugin was pulled from, or "" if it was created on this node. */
  readonly reference: string;
  readonly enabled: boolean;
  readonly content: PluginContent;
  /** The values from `docker plugin set`, keyed by the name of the setting. */
  readonly overrides: Readonly<Record<string, string>>;
}

export const volumeDriverType = "docker.volumedriver/1.0";

/** Returns the configuration's defaults with the overrides applied. */
export function computeSettings({ content: { config }, overrides }: Plugin): PluginSettings {
  const values = new Map(Object.entries(overrides));
  const override = (item: PluginItem) =>
    (item.Settable ?? []).length > 0 ? values.get(item.Name) : undefined;
  return {
    Args: override(config.Args)?.split(" ").filter(Boolean) ?? config.Args.Value ?? [],
    Devices: (config.Linux.Devices ?? []).map((device) => ({
      ...device,
      Path: override(device) ?? device.Path,
    })),
    Env: (config.Env ?? []).flatMap((variable) => {
      const value = override(variable) ?? variable.Value;
      return value === null ? [] : [`${variable.Name}=${value}`];
    }),
    Mounts: (config.Mounts ?? []).map((mount) => ({
      ...mount,
      Source: override(mount) ?? mount.Source,
    })),
  };
}

/** Parses the `NAME[.FIELD]=VALUE` arguments of `docker plugin set`. Throws Docker's errors. */
export function parseOverrides(
  config: PluginConfig,
  assignments: readonly string[],
): Readonly<Record<string, string>> {
  const settings = [
    ...(config.Env ?? []).map((item) => ({ item, allowedField: "value" })),
    ...(config.Mounts ?? []).map((item) => ({ item, allowedField: "source" })),
    ...(config.Linux.Devices ?? []).map((item) => ({ item, allowedField: "path" })),
    { item: config.Args, allowedField: "value" },
  ];
  const entries = assignments.map((assignment) => {
    const [key = "", ...valueParts] = assignment.split("=");
    if (key === "") throw failure("internal", "invalid format");
    const dot = key.lastIndexOf(".");
    const name = dot > 0 ? key.slice(0, dot) : key;
    const setting = settings.find(({ item }) => item.Name === name);
    if (setting === undefined) {
      throw failure("internal", `setting "${name}" not found in the plugin configuration`);
    }
    const field = dot > 0 ? key.slice(dot + 1) : setting.allowedField;
    if (field !== setting.allowedField || !setting.item.Settable?.includes(field)) {
      throw failure("internal", `"${key}" is not settable`);
    }
    return [name, valueParts.join("=")];
  });
  return Object.fromEntries(entries);
}

/** Returns the privileges that the user must grant to install the plugin, in Docker's wording. */
export function computePrivileges(config: PluginConfig): readonly PluginPrivilege[] {
  const privileges: PluginPrivilege[] = [];
  const add = (Name: string, Description: string, Value: readonly string[] = ["true"]) =>
    privileges.push({ Name, Description, Value });
  const { Network, Linux } = config;
  if (!["", "null", "bridge"].includes(Network.Type)) {
    add("network", "permissions to access a network", [Network.Type]);
  }
  if (config.IpcHost) add("host ipc namespace", "allow access to host ipc namespace");
  if (config.PidHost) add("host pid namespace", "allow access to host pid namespace");
  for (const { Source } of config.Mounts ?? []) {
    if (Source !== null) add("mount", "host path to mount", [Source]);
  }
  for (const { Path } of Linux.Devices ?? []) {
    if (Path !== null) add("device", "host device to access", [Path]);
  }
  if (Linux.AllowAllDevices) add("allow-all-devices", "allow 'rwm' access to all devices");
  if (Linux.Capabilities?.length) {
    add("capabilities", "list of additional capabilities required", Linux.Capabilities);
  }
  return privileges;
}

/** Throws unless the user has granted exactly the privileges that the plugin requires. */
export function requirePrivileges(config: PluginConfig, granted: readonly PluginPrivilege[]): void {
  const serialize = (privileges: readonly PluginPrivilege[]) =>
    privileges
      .map(({ Name, Value }) => JSON.stringify([Name, Value.toSorted()]))
      .sort()
      .join();
  if (serialize(computePrivileges(config)) !== serialize(granted)) {
    throw failure("invalid", "incorrect privileges");
  }
}
