/**
 * Parses Container Device Interface (CDI) spec files, which describe what to add to a container for
 * each device (see the CDI SPEC.md).
 */
import { errorMessage, failure } from "../../lib/errors.ts";

/** A file from /etc/cdi or /var/run/cdi that has been parsed but not validated. */
export interface DeviceFile {
  readonly path: string;
  readonly content: unknown;
  /** Set if the file could not be read or parsed. */
  readonly error?: string;
}
export interface CdiNode {
  readonly path: string;
  /** The path on the host. If empty, it is the same as `path`. */
  readonly hostPath: string;
  readonly permissions: string;
}
export interface CdiMount {
  readonly hostPath: string;
  readonly containerPath: string;
  readonly options: readonly string[];
}
export interface CdiHook {
  readonly hookName: string;
  readonly path: string;
  readonly args: readonly string[];
  readonly env: readonly string[];
}
/** The changes to apply to a container's configuration. */
export interface CdiEdits {
  readonly env: readonly string[];
  readonly nodes: readonly CdiNode[];
  readonly mounts: readonly CdiMount[];
  readonly hooks: readonly CdiHook[];
  readonly groups: readonly number[];
}

/** One name in a spec. */
export interface CdiDevice {
  readonly kind: string;
  readonly name: string;
  /** The device's own device nodes on the host, without those that all devices of the spec share. */
  readonly paths: readonly string[];
  /** The device's edits, including those that the spec has for all of its devices. */
  readonly edits: CdiEdits;
}
export interface CdiDevices {
  /** The devices by their qualified name, `vendor.com/class=name`. */
  readonly devices: ReadonlyMap<string, CdiDevice>;
  /** One message for each invalid file. */
  readonly problems: readonly string[];
}

type Fields = Readonly<Record<string, unknown>>;

/**
 * @limit Containers: Names in a CDI specification. The specification can have 512 KiB.
 *
 * All names of a kind are compared with each other.
 */
const specDevicesMax = 512;
const fileKeys = ["cdiVersion", "kind", "annotations", "devices", "containerEdits"];
const deviceKeys = ["name", "annotations", "containerEdits"];
const editKeys = ["env", "deviceNodes", "mounts", "hooks", "additionalGids"];

/** A later file overrides an earlier one. As in Docker, an invalid file does not affect the others. */
export function parseCdiDevices(files: readonly DeviceFile[]): CdiDevices {
  const devices = new Map<string, CdiDevice>();
  const problems: string[] = [];
  for (const file of files) {
    try {
      for (const device of parseFile(file)) devices.set(`${device.kind}=${device.name}`, device);
    } catch (error) {
      problems.push(errorMessage(error));
    }
  }
  return { devices, problems };
}

function parseFile({ path, content, error }: DeviceFile): readonly CdiDevice[] {
  if (error !== undefined) throw fileError(path, error);
  const file = expectKeys(content, fileKeys, path);
  const sharedEdits = parseEdits(file["containerEdits"], path);
  const items = expectList(file["devices"], path);
  if (items.length > specDevicesMax)
    throw fileError(path, `it has more than ${specDevicesMax} devices`);
  return items.map((item) => {
    const device = expectKeys(item, deviceKeys, path);
    const ownEdits = parseEdits(device["containerEdits"], path);
    return {
      kind: toText(file["kind"]),
      name: toText(device["name"]),
      paths: ownEdits.nodes.map((node) => node.hostPath || node.path),
      edits: mergeEdits([ownEdits, sharedEdits]),
    };
  });
}

/** Merges the edits of several devices and removes duplicates. */
export function mergeEdits(edits: readonly CdiEdits[]): CdiEdits {
  const unique = <T>(items: readonly T[]) => [
    ...new Map(items.map((item) => [JSON.stringify(item), item])).values(),
  ];
  return {
    env: unique(edits.flatMap(({ env }) => env)),
    nodes: unique(edits.flatMap(({ nodes }) => nodes)),
    mounts: unique(edits.flatMap(({ mounts }) => mounts)),
    hooks: unique(edits.flatMap(({ hooks }) => hooks)),
    groups: unique(edits.flatMap(({ groups }) => groups)),
  };
}

function parseEdits(value: unknown, path: string): CdiEdits {
  const edits = value === undefined ? {} : expectKeys(value, editKeys, path);
  const objectsIn = (name: string) =>
    expectList(edits[name], path).map((item) => expectObject(item, path));
  return {
    env: expectStringList(edits["env"], path),
    nodes: objectsIn("deviceNodes").map((node) => ({
      path: toText(node["path"]),
      hostPath: toText(node["hostPath"]),
      permissions: toText(node["permissions"]),
    })),
    mounts: objectsIn("mounts").map((mount) => ({
      hostPath: toText(mount["hostPath"]),
      containerPath: toText(mount["containerPath"]),
      options: expectStringList(mount["options"], path),
    })),
    hooks: objectsIn("hooks").map((hook) => ({
      hookName: toText(hook["hookName"]),
      path: toText(hook["path"]),
      args: expectStringList(hook["args"], path),
      env: expectStringList(hook["env"], path),
    })),
    groups: expectList(edits["additionalGids"], path).map(Number),
  };
}

/** A key without effect would give a container a device that does not work. */
function expectKeys(value: unknown, keys: readonly string[], path: string): Fields {
  const fields = expectObject(value, path);
  const other = Object.keys(fields).find((key) => !keys.includes(key));
  if (other === undefined) return fields;
  throw fileError(path, `the key ${JSON.stringify(other)} is not one of ${keys.join(", ")}`);
}

function expectObject(value: unknown, path: string): Fields {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Fields;
  throw typeError(path, value, "an object");
}

function expectList(value: unknown, path: string): readonly unknown[] {
  if (value === undefined || value === null) return [];
  if (Array.isArray(value)) return value;
  throw typeError(path, value, "a list");
}

function expectStringList(value: unknown, path: string): readonly string[] {
  return expectList(value, path).map(toText);
}

function toText(value: unknown): string {
  return value === undefined || value === null ? "" : String(value);
}

function typeError(path: string, value: unknown, expected: string): Error {
  return fileError(path, `${JSON.stringify(value)} is not ${expected}`);
}

function fileError(path: string, reason: string): Error {
  return failure("invalid", `reading the device description ${path}: ${reason}`);
}
