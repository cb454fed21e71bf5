/**
 * Parses Container Device Interface (CDI) spec files, which describe what to add to a container for
 * each device (see the CDI SPEC.md).
 */
import { failure } from "../../lib/errors.ts";

/** A file from /etc/cdi or /var/run/cdi that has been parsed but not validated. */
export interface DeviceFile {
  readonly path: string;
  readonly content: unknown;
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

type Fields = Readonly<Record<string, unknown>>;

/**
 * Returns the edits for each device, keyed by its qualified name `vendor.com/class=name`. They
 * include the edits that the file specifies for all of its devices. A later file overrides an
 * earlier one.
 */
export function parseCdiDevices(files: readonly DeviceFile[]): ReadonlyMap<string, CdiEdits> {
  const editsByDevice = new Map<string, CdiEdits>();
  for (const { path, content } of files) {
    const file = expectObject(content, path);
    const sharedEdits = parseEdits(file["containerEdits"], path);
    for (const item of expectList(file["devices"], path)) {
      const device = expectObject(item, path);
      const name = `${toText(file["kind"])}=${toText(device["name"])}`;
      editsByDevice.set(
        name,
        mergeEdits([parseEdits(device["containerEdits"], path), sharedEdits]),
      );
    }
  }
  return editsByDevice;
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
  const edits = value === undefined ? {} : expectObject(value, path);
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
  return failure(
    "invalid",
    `reading the device description ${path}: ${JSON.stringify(value)} is not ${expected}`,
  );
}
