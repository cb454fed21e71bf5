/** Parses and validates the `config.json` of a managed plugin. */
import { errorMessage, failure } from "../lib/errors.ts";
import { parseLimitedJson } from "../lib/json-limits.ts";
import { type PluginConfig, type PluginItem, volumeDriverType } from "./plugin.ts";

/** @limit Containers: Configuration of a plugin, in bytes. */
export const pluginConfigBytesMax: number = 1024 * 1024;

/** Reads a JSON object as Go does: field names are case-insensitive, and null means absent. */
class ConfigObject {
  readonly #fields: ReadonlyMap<string, unknown>;

  constructor(value: unknown, name: string) {
    if (typeof (value ?? {}) !== "object" || Array.isArray(value)) {
      throw invalid(`${name} must be an object`);
    }
    const entries = Object.entries(value ?? {});
    this.#fields = new Map(entries.map(([key, field]) => [key.toLowerCase(), field]));
  }

  #read<T>(name: string, type: string, isValid: (value: unknown) => boolean): T | null {
    const value = this.#fields.get(name.toLowerCase()) ?? null;
    if (value !== null && !isValid(value)) throw invalid(`${name} must be ${type}`);
    return value as T | null;
  }
  textOrNull(name: string): string | null {
    return this.#read(name, "a string", (value) => typeof value === "string");
  }
  text(name: string): string {
    return this.textOrNull(name) ?? "";
  }
  flag(name: string): boolean {
    return this.#read<boolean>(name, "a boolean", (value) => typeof value === "boolean") ?? false;
  }
  integer(name: string): number {
    return this.#read<number>(name, "an integer", Number.isSafeInteger) ?? 0;
  }
  strings(name: string): readonly string[] | null {
    const isValid = (value: unknown) =>
      Array.isArray(value) && value.every((item) => typeof item === "string");
    return this.#read(name, "a list of strings", isValid);
  }
  object(name: string): ConfigObject {
    return new ConfigObject(this.#fields.get(name.toLowerCase()), name);
  }
  list<T>(name: string, convert: (item: ConfigObject) => T): readonly T[] | null {
    const items = this.#read<unknown[]>(name, "a list", Array.isArray);
    return items?.map((item) => convert(new ConfigObject(item, `each item of ${name}`))) ?? null;
  }
}

/** Throws "invalid" for a malformed configuration, and for a plugin that is not a volume driver. */
export function parsePluginConfig(text: string): PluginConfig {
  const root = new ConfigObject(parseJson(text), "the configuration");
  const [args, linux, user] = [root.object("Args"), root.object("Linux"), root.object("User")];
  const dockerVersion = root.text("DockerVersion");
  const diffIds = root.object("rootfs").strings("diff_ids");
  const config: PluginConfig = {
    Args: { ...readItem(args), Value: args.strings("Value") },
    Description: root.text("Description"),
    ...(dockerVersion !== "" && { DockerVersion: dockerVersion }),
    Documentation: root.text("Documentation"),
    Entrypoint: root.strings("Entrypoint"),
    Env: root.list("Env", (item) => ({ ...readItem(item), Value: item.textOrNull("Value") })),
    Interface: readInterface(root.object("Interface")),
    IpcHost: root.flag("IpcHost"),
    Linux: {
      AllowAllDevices: linux.flag("AllowAllDevices"),
      Capabilities: linux.strings("Capabilities"),
      Devices: linux.list("Devices", (item) => ({
        ...readItem(item),
        Path: item.textOrNull("Path"),
      })),
    },
    Mounts: root.list("Mounts", (item) => ({
      ...readItem(item),
      Source: item.textOrNull("Source"),
      Destination: item.text("Destination"),
      Type: item.text("Type"),
      Options: item.strings("Options"),
    })),
    Network: { Type: root.object("Network").text("Type") },
    PidHost: root.flag("PidHost"),
    PropagatedMount: root.text("PropagatedMount"),
    User: {
      ...(user.integer("UID") !== 0 && { UID: user.integer("UID") }),
      ...(user.integer("GID") !== 0 && { GID: user.integer("GID") }),
    },
    WorkDir: root.text("WorkDir"),
    ...(diffIds !== null && { rootfs: { type: "layers", diff_ids: diffIds } }),
  };
  if (config.PropagatedMount !== "" && !/^\/+[^/]/.test(config.PropagatedMount)) {
    throw invalid("PropagatedMount must be an absolute path other than /");
  }
  return config;
}

function parseJson(text: string): unknown {
  try {
    return parseLimitedJson(text, "config.json");
  } catch (error) {
    throw invalid(errorMessage(error));
  }
}

function readItem(item: ConfigObject): PluginItem {
  return {
    Description: item.text("Description"),
    Name: item.text("Name"),
    Settable: item.strings("Settable"),
  };
}

function readInterface(fields: ConfigObject): PluginConfig["Interface"] {
  const types = fields.strings("Types") ?? [];
  const unsupportedType = types.length === 0 ? "" : types.find((type) => type !== volumeDriverType);
  if (unsupportedType !== undefined) {
    throw failure(
      "invalid",
      `the plugin type "${unsupportedType}" is not supported: Shoal runs only plugins of type ${volumeDriverType}`,
    );
  }
  const scheme = fields.text("ProtocolScheme");
  if (!["", "moby.plugins.http/v1"].includes(scheme)) {
    throw invalid(`the protocol scheme "${scheme}" is not supported`);
  }
  const socket = fields.text("Socket");
  if (!/^\w[\w.-]*$/.test(socket)) {
    throw invalid(`Interface.Socket must be a file name such as plugin.sock, not "${socket}"`);
  }
  return { Socket: socket, Types: types };
}

function invalid(reason: string): Error {
  return failure("invalid", `failed to parse config: ${reason}`);
}
