/** Devices that a file of the machine describes (Container Device Interface, SPEC.md): what a container gets with each of them. */
import { failure } from "../../lib/errors.ts";

/** A file of /etc/cdi or /var/run/cdi, read but not checked. */
export interface DeviceFile {
  readonly path: string;
  readonly content: unknown;
}
export interface CdiNode {
  readonly path: string;
  /** Empty: the same path. */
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
/** Changes of a container's configuration. */
export interface CdiEdits {
  readonly env: readonly string[];
  readonly nodes: readonly CdiNode[];
  readonly mounts: readonly CdiMount[];
  readonly hooks: readonly CdiHook[];
  readonly groups: readonly number[];
}

type Fields = Readonly<Record<string, unknown>>;

/** Every device by its full name, `vendor.com/class=name`; the kind's own edits are in each. A later file covers an earlier one. */
export function describedDevices(files: readonly DeviceFile[]): ReadonlyMap<string, CdiEdits> {
  const found = new Map<string, CdiEdits>();
  for (const { path, content } of files) {
    const file = fieldsOf(content, path);
    const shared = editsOf(file["containerEdits"], path);
    for (const item of listOf(file["devices"], path)) {
      const device = fieldsOf(item, path);
      const name = `${textOf(file["kind"])}=${textOf(device["name"])}`;
      found.set(name, joined([editsOf(device["containerEdits"], path), shared]));
    }
  }
  return found;
}

/** The edits of several devices together; what two of them ask for is there once. */
export function joined(edits: readonly CdiEdits[]): CdiEdits {
  const once = <T>(items: readonly T[]) => [
    ...new Map(items.map((item) => [JSON.stringify(item), item])).values(),
  ];
  return {
    env: once(edits.flatMap(({ env }) => env)),
    nodes: once(edits.flatMap(({ nodes }) => nodes)),
    mounts: once(edits.flatMap(({ mounts }) => mounts)),
    hooks: once(edits.flatMap(({ hooks }) => hooks)),
    groups: once(edits.flatMap(({ groups }) => groups)),
  };
}

function editsOf(value: unknown, path: string): CdiEdits {
  const edits = value === undefined ? {} : fieldsOf(value, path);
  const each = (name: string) => listOf(edits[name], path).map((item) => fieldsOf(item, path));
  return {
    env: textsOf(edits["env"], path),
    nodes: each("deviceNodes").map((node) => ({
      path: textOf(node["path"]),
      hostPath: textOf(node["hostPath"]),
      permissions: textOf(node["permissions"]),
    })),
    mounts: each("mounts").map((mount) => ({
      hostPath: textOf(mount["hostPath"]),
      containerPath: textOf(mount["containerPath"]),
      options: textsOf(mount["options"], path),
    })),
    hooks: each("hooks").map((hook) => ({
      hookName: textOf(hook["hookName"]),
      path: textOf(hook["path"]),
      args: textsOf(hook["args"], path),
      env: textsOf(hook["env"], path),
    })),
    groups: listOf(edits["additionalGids"], path).map(Number),
  };
}

function fieldsOf(value: unknown, path: string): Fields {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Fields;
  throw wrong(path, value, "an object");
}

function listOf(value: unknown, path: string): readonly unknown[] {
  if (value === undefined || value === null) return [];
  if (Array.isArray(value)) return value;
  throw wrong(path, value, "a list");
}

function textsOf(value: unknown, path: string): readonly string[] {
  return listOf(value, path).map(textOf);
}

function textOf(value: unknown): string {
  return value === undefined || value === null ? "" : String(value);
}

function wrong(path: string, value: unknown, wanted: string): Error {
  return failure(
    "invalid",
    `reading the device description ${path}: ${JSON.stringify(value)} is not ${wanted}`,
  );
}
