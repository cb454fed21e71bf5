/**
 * Handles mount propagation between host and container: validates the host's mount and selects the
 * propagation of the container's root.
 */
import { failure } from "../../lib/errors.ts";
import type { MountPoint } from "../../model/container.ts";
import type { Mount } from "../../model/task.ts";

/**
 * Throws "invalid" with Docker's wording if the host mount that contains `realPath` does not
 * support the requested propagation.
 */
export function checkPropagation(
  source: string,
  realPath: string,
  propagation: string | null,
  mountInfo: string,
): void {
  const { point, tags } = findContainingMount(realPath, mountInfo);
  if (tags.some((tag) => tag.startsWith("shared:"))) return;
  if (!isShared(propagation) && tags.some((tag) => tag.startsWith("master:"))) return;
  throw failure(
    "invalid",
    `path ${source} is mounted on ${point} but it is not a shared ${isShared(propagation) ? "" : "or slave "}mount`,
  );
}

/**
 * Defaults a bind mount of the data root to `rslave`, as dockerd does. A private bind mount would
 * keep the mounts inside the data root busy.
 */
export function withDefaultPropagation(mount: MountPoint, dataRoot: string): MountPoint {
  const needsSlaveMode =
    mount.propagation === null && overlaps(mount, [dataRoot, "/var/lib/docker"]);
  return needsSlaveMode ? { ...mount, defaultPropagation: "rslave" } : mount;
}

/**
 * Throws "invalid" with dockerd's wording if a bind mount of the data root requests a propagation
 * other than `rslave` or `rshared`.
 */
export function refusePrivateDataRoot(mounts: readonly Mount[], dataRoot: string): void {
  for (const mount of mounts) {
    const { source, propagation } = mount;
    if (!overlaps(mount, [dataRoot]) || [null, "rslave", "rshared"].includes(propagation)) continue;
    throw failure(
      "invalid",
      `invalid mount config: must use either propagation mode "rslave" or "rshared" when mount source is within the daemon root, daemon root: "${dataRoot}", bind mount source: "${source}", propagation: "${propagation}"`,
    );
  }
}

/**
 * Returns true if the source of a bind mount is one of the directories, is inside one, or contains
 * one.
 */
function overlaps({ kind, source }: Mount, directories: readonly string[]): boolean {
  if (kind !== "bind" || source === null) return false;
  const path = `${source}/`.replaceAll(/\/+/g, "/");
  return directories.some(
    (directory) => path.startsWith(`${directory}/`) || `${directory}/`.startsWith(path),
  );
}

/**
 * Returns the propagation that the container's root needs for the requested mounts to work, or null
 * for the default.
 */
export function selectRootPropagation(mounts: readonly Mount[]): "shared" | "rslave" | null {
  if (mounts.some(({ propagation }) => isShared(propagation))) return "shared";
  return mounts.some(({ propagation }) => isSlave(propagation)) ? "rslave" : null;
}

const isShared = (mode: string | null) => mode === "shared" || mode === "rshared";
const isSlave = (mode: string | null) => mode === "slave" || mode === "rslave";

/**
 * Returns the mount point and optional fields of the mount that contains `path` (proc(5),
 * /proc/PID/mountinfo).
 */
function findContainingMount(
  path: string,
  mountInfo: string,
): { readonly point: string; readonly tags: readonly string[] } {
  let bestMatch = { point: "/", tags: [] as readonly string[] };
  for (const line of mountInfo.split("\n")) {
    const fields = line.split(" ");
    const point = (fields[4] ?? "").replace(/\\(\d{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
    const containsPath = point === "/" || path === point || path.startsWith(`${point}/`);
    // If several mounts share a mount point, the last one is visible.
    if (point === "" || !containsPath || point.length < bestMatch.point.length) continue;
    bestMatch = { point, tags: fields.slice(6, fields.indexOf("-")) };
  }
  return bestMatch;
}
