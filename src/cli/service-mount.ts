/** Parses the value of `--mount`, such as `type=bind,source=/a,target=/b,readonly`. */
import { resolve } from "node:path";
import { failure } from "../lib/errors.ts";
import type { MountJson } from "../specs/engine-types.ts";
import { omitEmpty } from "../specs/service-values.ts";
import { parseByteSize } from "../specs/values.ts";
import { cut, parseBoolean, splitCsv } from "./go-values.ts";

/** The options that mean `true` when they have no value. */
const switches = ["readonly", "ro", "volume-nocopy", "bind-nonrecursive", "bind-create-src"];
const optionGroups = [
  ["volume", "VolumeOptions"],
  ["image", "ImageOptions"],
  ["bind", "BindOptions"],
  ["tmpfs", "TmpfsOptions"],
] as const;

/** Throws `invalid` with Docker's messages. */
export function parseMount(text: string): MountJson {
  const mount: MountJson = { Type: "volume" };
  for (const field of splitCsv(text)) setOption(mount, field);
  if (!mount.Type) throw invalid("type is required");
  if (!mount.Target) throw invalid("target is required");
  for (const [type, group] of optionGroups) {
    if (mount[group] !== undefined && mount.Type !== type) {
      throw invalid(`cannot mix '${type}-*' options with mount type '${mount.Type}'`);
    }
  }
  checkRecursiveReadOnly(mount);
  // A group of options is sent even if all its options have their zero value.
  const groups = optionGroups.flatMap(([, group]) => {
    const options = mount[group];
    return options === undefined ? [] : [[group, omitEmpty(options)]];
  });
  return { ...omitEmpty(mount), ...Object.fromEntries(groups) };
}

function setOption(mount: MountJson, field: string): void {
  const [name, given] = cut(field, "=");
  const key = name.toLowerCase();
  if (given === null && !switches.includes(key)) {
    throw invalid(`invalid field '${field}' must be a key=value pair`);
  }
  const value = given ?? "true";
  const invalidValue = (): Error => invalid(`invalid value for ${key}: ${value}`);
  const isEnabled = (): boolean => {
    const parsed = parseBoolean(value);
    if (parsed === null) throw invalidValue();
    return parsed;
  };
  const bind = (options: MountJson["BindOptions"]): void => {
    mount.BindOptions = { ...mount.BindOptions, ...options };
  };
  const volume = (options: MountJson["VolumeOptions"]): void => {
    mount.VolumeOptions = { ...mount.VolumeOptions, ...options };
  };
  const driver = mount.VolumeOptions?.DriverConfig;
  switch (key) {
    case "type":
      mount.Type = value.toLowerCase();
      break;
    case "source":
    case "src":
      mount.Source = value.startsWith(".") ? resolve(value) : value;
      break;
    case "target":
    case "dst":
    case "destination":
      mount.Target = value;
      break;
    case "readonly":
    case "ro":
      mount.ReadOnly = isEnabled();
      break;
    case "consistency":
      mount.Consistency = value.toLowerCase();
      break;
    case "bind-propagation":
      bind({ Propagation: value.toLowerCase() });
      break;
    case "bind-nonrecursive":
      bind({ NonRecursive: isEnabled() });
      break;
    case "bind-create-src":
      bind({ CreateMountpoint: isEnabled() });
      break;
    case "bind-recursive":
      if (value === "disabled") bind({ NonRecursive: true });
      else if (value === "writable") bind({ ReadOnlyNonRecursive: true });
      else if (value === "readonly") bind({ ReadOnlyForceRecursive: true });
      else if (value !== "enabled") {
        throw invalid(
          `invalid value for ${key}: ${value} (must be "enabled", "disabled", "writable", or "readonly")`,
        );
      }
      break;
    case "volume-subpath":
      volume({ Subpath: value });
      break;
    case "volume-nocopy":
      volume({ NoCopy: isEnabled() });
      break;
    case "volume-label":
      volume({ Labels: withEntry(mount.VolumeOptions?.Labels, value) });
      break;
    case "volume-driver":
      volume({ DriverConfig: omitEmpty({ ...driver, Name: value }) });
      break;
    case "volume-opt":
      volume({
        DriverConfig: omitEmpty({ ...driver, Options: withEntry(driver?.Options, value) }),
      });
      break;
    case "image-subpath":
      mount.ImageOptions = { Subpath: value };
      break;
    case "tmpfs-size": {
      const bytes = parseByteSize(value);
      if (bytes === null) throw invalidValue();
      mount.TmpfsOptions = { ...mount.TmpfsOptions, SizeBytes: bytes };
      break;
    }
    case "tmpfs-mode":
      if (!/^0*[0-7]{1,10}$/.test(value)) throw invalidValue();
      mount.TmpfsOptions = { ...mount.TmpfsOptions, Mode: Number.parseInt(value, 8) };
      break;
    default:
      throw invalid(`unexpected key '${key}' in '${field}'`);
  }
}

function checkRecursiveReadOnly({ BindOptions: options, ReadOnly: isReadOnly }: MountJson): void {
  const requires = (value: string, other: string): Error =>
    invalid(`option 'bind-recursive=${value}' requires '${other}' to be specified in conjunction`);
  if (options?.ReadOnlyNonRecursive && !isReadOnly) throw requires("writable", "readonly");
  if (!options?.ReadOnlyForceRecursive) return;
  if (!isReadOnly) throw requires("readonly", "readonly");
  if (options.Propagation !== "rprivate") throw requires("readonly", "bind-propagation=rprivate");
}

function withEntry(map: Record<string, string> | undefined, entry: string): Record<string, string> {
  const [key, value] = cut(entry, "=");
  return key === "" ? { ...map } : { ...map, [key]: value ?? "" };
}

function invalid(reason: string): Error {
  return failure("invalid", reason);
}
