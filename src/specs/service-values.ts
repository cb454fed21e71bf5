/**
 * Parses service flag values that have their own syntax: mounts, networks, ports, placement
 * preferences, hosts and ulimits.
 */
import { failure } from "../lib/errors.ts";
import type { MountJson, PortConfig } from "./engine-types.ts";
import { parseByteSize, parseKeyValuePairs } from "./values.ts";

/**
 * Parses Docker's mount syntax, such as `type=bind,source=/a,target=/b,readonly`. Throws `invalid`
 * with Docker's messages.
 */
export function parseMount(text: string): MountJson {
  const mount: MountJson = { Type: "volume" };
  const invalidArgument = (reason: string): Error =>
    failure("invalid", `invalid argument ${JSON.stringify(text)} for "--mount" flag: ${reason}`);
  for (const field of text.split(",")) {
    const index = field.indexOf("=");
    const key = (index < 0 ? field : field.slice(0, index)).trim().toLowerCase();
    const value = index < 0 ? "" : field.slice(index + 1);
    switch (key) {
      case "type":
        mount.Type = value.toLowerCase();
        break;
      case "source":
      case "src":
        mount.Source = value;
        break;
      case "target":
      case "dst":
      case "destination":
        mount.Target = value;
        break;
      case "readonly":
      case "ro":
        if (index >= 0 && !/^(true|false|1|0)$/.test(value))
          throw invalidArgument(`invalid value for ${key}: ${value}`);
        mount.ReadOnly = index < 0 || value === "true" || value === "1";
        if (!mount.ReadOnly) delete mount.ReadOnly;
        break;
      case "bind-propagation":
        mount.BindOptions = { ...mount.BindOptions, Propagation: value.toLowerCase() };
        break;
      case "bind-nonrecursive":
        mount.BindOptions = { ...mount.BindOptions, NonRecursive: value !== "false" };
        break;
      case "volume-nocopy":
        mount.VolumeOptions = { ...mount.VolumeOptions, NoCopy: value !== "false" };
        break;
      case "volume-label":
        mount.VolumeOptions = {
          ...mount.VolumeOptions,
          Labels: { ...mount.VolumeOptions?.Labels, ...parseKeyValuePairs([value]) },
        };
        break;
      case "volume-driver":
        mount.VolumeOptions = {
          ...mount.VolumeOptions,
          DriverConfig: { ...mount.VolumeOptions?.DriverConfig, Name: value },
        };
        break;
      case "volume-opt":
        mount.VolumeOptions = {
          ...mount.VolumeOptions,
          DriverConfig: {
            ...mount.VolumeOptions?.DriverConfig,
            Options: {
              ...mount.VolumeOptions?.DriverConfig?.Options,
              ...parseKeyValuePairs([value]),
            },
          },
        };
        break;
      case "tmpfs-size": {
        const bytes = parseByteSize(value);
        if (bytes === null) throw invalidArgument(`invalid value for ${key}: ${value}`);
        mount.TmpfsOptions = { ...mount.TmpfsOptions, SizeBytes: bytes };
        break;
      }
      case "tmpfs-mode":
        if (!/^[0-7]+$/.test(value)) throw invalidArgument(`invalid value for ${key}: ${value}`);
        mount.TmpfsOptions = { ...mount.TmpfsOptions, Mode: Number.parseInt(value, 8) };
        break;
      default:
        if (index < 0) throw invalidArgument(`invalid field '${field}' must be a key=value pair`);
        throw invalidArgument(`unknown option '${key}' in '${field}'`);
    }
  }
  if (mount.Type === "") throw invalidArgument("type is required");
  if (mount.Target === undefined || mount.Target === "")
    throw invalidArgument("target is required");
  if (mount.BindOptions !== undefined && mount.Type !== "bind") {
    throw invalidArgument(`cannot mix 'bind-*' options with mount type '${mount.Type}'`);
  }
  if (mount.VolumeOptions !== undefined && mount.Type !== "volume") {
    throw invalidArgument(`cannot mix 'volume-*' options with mount type '${mount.Type}'`);
  }
  if (mount.TmpfsOptions !== undefined && mount.Type !== "tmpfs") {
    throw invalidArgument(`cannot mix 'tmpfs-*' options with mount type '${mount.Type}'`);
  }
  return mount;
}

export interface NetworkArgument {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly driverOptions: Readonly<Record<string, string>>;
}

/** Parses `NAME` or `name=NAME,alias=A,driver-opt=K=V`. */
export function parseNetwork(text: string): NetworkArgument {
  if (!/(^|,)name=/.test(text)) return { name: text, aliases: [], driverOptions: {} };
  let name = "";
  const aliases: string[] = [];
  const options: string[] = [];
  for (const field of text.split(",")) {
    const index = field.indexOf("=");
    const key = field.slice(0, index).trim().toLowerCase();
    const value = field.slice(index + 1);
    if (index < 0) throw failure("invalid", `invalid field: ${field}`);
    if (key === "name") name = value;
    else if (key === "alias") aliases.push(value);
    else if (key === "driver-opt") options.push(value);
    else throw failure("invalid", `invalid field key ${key}`);
  }
  return { name, aliases, driverOptions: parseKeyValuePairs(options) };
}

/**
 * Parses `8080:80/tcp`, `8080-8081:80-81` or `published=8080,target=80,protocol=tcp,mode=host`.
 * Throws `invalid`.
 */
export function parsePort(text: string): Required<PortConfig>[] {
  const invalidArgument = (reason: string): Error =>
    failure(
      "invalid",
      `invalid argument ${JSON.stringify(text)} for "-p, --publish" flag: ${reason}`,
    );
  if (text.includes("=")) {
    let [protocol, target, published, mode] = ["tcp", 0, 0, "ingress"];
    for (const field of text.split(",")) {
      const [key = "", value = ""] = field.split("=");
      if (key === "protocol") protocol = value.toLowerCase();
      else if (key === "mode") mode = value;
      else if (key === "target") target = Number(value);
      else if (key === "published") published = Number(value);
      else throw invalidArgument(`invalid field key ${key}`);
    }
    if (!["tcp", "udp", "sctp"].includes(protocol))
      throw invalidArgument(`invalid protocol value ${JSON.stringify(protocol)}`);
    if (mode !== "ingress" && mode !== "host")
      throw invalidArgument(`invalid publish mode value ${JSON.stringify(mode)}`);
    if (!(target >= 1 && target <= 65535))
      throw invalidArgument('missing mandatory field "target"');
    if (!(published >= 0 && published <= 65535))
      throw invalidArgument(`invalid published port ${published}`);
    return [
      { Protocol: protocol, TargetPort: target, PublishedPort: published, PublishMode: mode },
    ];
  }
  const match = /^(?:(\d+)(?:-(\d+))?:)?(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/i.exec(text);
  if (match === null) throw invalidArgument(`invalid containerPort: ${text}`);
  const [target, targetEnd] = [Number(match[3]), Number(match[4] ?? match[3])];
  const published = match[1] === undefined ? 0 : Number(match[1]);
  const publishedEnd = match[1] === undefined ? 0 : Number(match[2] ?? match[1]);
  if (targetEnd > 65535 || publishedEnd > 65535 || target > targetEnd)
    throw invalidArgument(`invalid containerPort: ${text}`);
  if (published > 0 && publishedEnd - published !== targetEnd - target) {
    throw invalidArgument(`invalid ranges specified for container and host Ports: ${text}`);
  }
  return Array.from({ length: targetEnd - target + 1 }, (_, index) => ({
    Protocol: (match[5] ?? "tcp").toLowerCase(),
    TargetPort: target + index,
    PublishedPort: published === 0 ? 0 : published + index,
    PublishMode: "ingress",
  }));
}

/** Serializes a port like the Docker CLI, which omits a published port of 0. */
export function portJson(port: Required<PortConfig>): PortConfig {
  const { PublishedPort, ...rest } = port;
  return PublishedPort === 0
    ? rest
    : {
        Protocol: port.Protocol,
        TargetPort: port.TargetPort,
        PublishedPort,
        PublishMode: port.PublishMode,
      };
}

/** Parses a placement preference such as `spread=node.labels.zone`. Throws `invalid`. */
export function parsePreference(text: string): { Spread: { SpreadDescriptor: string } } {
  const index = text.indexOf("=");
  if (index < 0) {
    throw failure(
      "invalid",
      `invalid argument ${JSON.stringify(text)} for "--placement-pref" flag: placement preference must be of the format "<strategy>=<arg>"`,
    );
  }
  if (text.slice(0, index).trim() !== "spread") {
    throw failure(
      "invalid",
      `invalid argument ${JSON.stringify(text)} for "--placement-pref" flag: unsupported placement preference ${text.slice(0, index)} (only spread is supported)`,
    );
  }
  return { Spread: { SpreadDescriptor: text.slice(index + 1).trim() } };
}

/** Converts `host:ip` to the /etc/hosts format `ip host`. Throws `invalid`. */
export function toHostsLine(text: string): string {
  const index = text.search(/[:=]/);
  const address = text.slice(index + 1).replace(/^\[|\]$/g, "");
  if (index <= 0 || address === "")
    throw failure("invalid", `bad format for add-host: ${JSON.stringify(text)}`);
  return `${address} ${text.slice(0, index)}`;
}

/** Parses `nofile=1024:2048` or `nofile=1024`. Throws `invalid`. */
export function parseUlimit(text: string): { Name: string; Hard: number; Soft: number } {
  const match = /^([a-z]+)=(-?\d+)(?::(-?\d+))?$/.exec(text);
  if (match === null) {
    throw failure(
      "invalid",
      `invalid argument ${JSON.stringify(text)} for "--ulimit" flag: invalid ulimit argument: ${text}`,
    );
  }
  const soft = Number(match[2]);
  const hard = Number(match[3] ?? match[2]);
  if (soft > hard && hard !== -1) {
    throw failure(
      "invalid",
      `invalid argument ${JSON.stringify(text)} for "--ulimit" flag: ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`,
    );
  }
  return { Name: match[1] ?? "", Hard: hard, Soft: soft };
}

/** Omits fields with zero or empty values, like Go's omitempty. */
export function omitEmpty<T extends object>(value: T): Partial<T> {
  const kept = Object.entries(value).filter(([, field]) => {
    if (Array.isArray(field)) return field.length > 0;
    if (typeof field === "object" && field !== null) return Object.keys(field).length > 0;
    return field !== undefined && field !== null && field !== 0 && field !== "" && field !== false;
  });
  return Object.fromEntries(kept) as Partial<T>;
}

/**
 * Normalizes capability names (`net_admin` becomes `CAP_NET_ADMIN`), sorts them and removes
 * duplicates.
 */
export function normalizeCapabilities(names: readonly string[]): string[] {
  const normalized = names.map((name) => {
    const upper = name.trim().toUpperCase();
    return upper === "ALL" || upper.startsWith("CAP_") ? upper : `CAP_${upper}`;
  });
  return [...new Set(normalized)].sort();
}

/**
 * Normalizes an image reference like the Docker CLI. It adds the default tag `latest` and removes
 * the Docker Hub prefix. An image ID is unchanged.
 */
export function normalizeImageReference(image: string): string {
  if (/^(sha256:)?[0-9a-f]{64}$/.test(image)) return image;
  const shortName = image.replace(/^docker\.io\/(library\/)?/, "");
  const isTagged =
    shortName.includes("@") || shortName.slice(shortName.lastIndexOf("/") + 1).includes(":");
  return isTagged || shortName === "" ? shortName : `${shortName}:latest`;
}
