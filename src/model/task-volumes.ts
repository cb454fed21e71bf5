/** Classifies the mounts of a task by where their data is stored. */
import type { ContainerSpec, Mount, Task } from "./task.ts";

type Mounts = Pick<ContainerSpec, "mounts">;

/** These file system types store their data on another host. */
const remoteTypes = /^(nfs\d*|cifs|smb\w*|ceph|glusterfs|lustre|9p|virtiofs|davfs|fuse\b.*)$/;

/**
 * `local` data exists on one node only. `external` data is a host path or a remote file system,
 * which other nodes may also reach. `none` means that the data does not outlive the task.
 */
function classifyStorage({ kind, source, volume }: Mount): "local" | "external" | "none" {
  if (kind === "bind") return "external";
  if (kind !== "volume" || source === null || /\.Task\.(ID|Name)\b/.test(source)) return "none";
  const { name = "", options = {} } = volume?.driver ?? {};
  if (!["", "local", "default"].includes(name)) return "external";
  const { type = "" } = options;
  if (type === "tmpfs") return "none";
  return bindsHostPath(options) || isRemoteFileSystem(type) ? "external" : "local";
}

/** Returns true if the options of a local volume make it a bind mount. */
export function bindsHostPath({ o = "" }: Readonly<Record<string, string>>): boolean {
  return o.split(",").some((option) => option === "bind" || option === "rbind");
}

export function isRemoteFileSystem(type: string): boolean {
  return remoteTypes.test(type);
}

/** Returns the names of the volumes whose data exists only on the task's node. Templates are not expanded. */
export function localVolumes({ mounts }: Mounts): readonly string[] {
  return mounts.flatMap((mount) =>
    classifyStorage(mount) === "local" ? (mount.source ?? []) : [],
  );
}

/** Returns the sources of the writable bind mounts and remote volumes. */
export function writableExternalMounts({ mounts }: Mounts): readonly string[] {
  return mounts.flatMap((mount) =>
    !mount.readOnly && classifyStorage(mount) === "external" ? (mount.source ?? []) : [],
  );
}

/** Returns true if a template gives each slot its own volume or path. */
export function isPerSlot(source: string): boolean {
  return /\.Task\.Slot\b/.test(source);
}

/** Returns `volume db` or `volumes db, logs`, with the slot filled in. */
export function describeVolumes(volumes: readonly string[], slot: number): string {
  const names = volumes.map((name) => name.replace(/\{\{\s*\.Task\.Slot\s*\}\}/g, String(slot)));
  return `${names.length === 1 ? "volume" : "volumes"} ${names.join(", ")}`;
}

/** Returns true if the task was placed on a node that does not have the data of its slot. */
export function isSeparatedFromData({ data, nodeId }: Pick<Task, "data" | "nodeId">): boolean {
  return data !== undefined && nodeId !== null && nodeId !== data.nodeId;
}
