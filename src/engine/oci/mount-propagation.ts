/** Mounts that host and container tell each other of: what the host's side must be, and what the container's root becomes. */
import { failure } from "../../lib/errors.ts";
import type { MountPoint } from "../../model/container.ts";
import type { Mount } from "../../model/task.ts";

/** Throws invalid, in docker's words, for a bind whose source, at `realPath`, is on a mount that is not shared as it would have to be. */
export function checkPropagation(
  source: string,
  realPath: string,
  propagation: string | null,
  mountInfo: string,
): void {
  const { point, tags } = mountAround(realPath, mountInfo);
  if (tags.some((tag) => tag.startsWith("shared:"))) return;
  if (!isShared(propagation) && tags.some((tag) => tag.startsWith("master:"))) return;
  throw failure(
    "invalid",
    `path ${source} is mounted on ${point} but it is not a shared ${isShared(propagation) ? "" : "or slave "}mount`,
  );
}

/** A private bind of the data root would keep the mounts in it busy, so such a bind follows the host by default, as in dockerd. */
export function withDefaultPropagation(mount: MountPoint, dataRoot: string): MountPoint {
  const follows = mount.propagation === null && overlaps(mount, [dataRoot, "/var/lib/docker"]);
  return follows ? { ...mount, defaultPropagation: "rslave" } : mount;
}

/** Throws invalid, in dockerd's words, for a bind of the data root that would not follow the host. */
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

/** True for a bind of one of the directories, of a path in one, or of a parent of one. */
function overlaps({ kind, source }: Mount, directories: readonly string[]): boolean {
  if (kind !== "bind" || source === null) return false;
  const path = `${source}/`.replaceAll(/\/+/g, "/");
  return directories.some((one) => path.startsWith(`${one}/`) || `${one}/`.startsWith(path));
}

/** How the container's root has to be, so that its mounts can be as they are asked for; null: as always. */
export function rootPropagationOf(mounts: readonly Mount[]): "shared" | "rslave" | null {
  if (mounts.some(({ propagation }) => isShared(propagation))) return "shared";
  return mounts.some(({ propagation }) => isSlave(propagation)) ? "rslave" : null;
}

const isShared = (word: string | null) => word === "shared" || word === "rshared";
const isSlave = (word: string | null) => word === "slave" || word === "rslave";

/** The mount that holds `path`: its place, and its optional fields (proc(5), /proc/PID/mountinfo). */
function mountAround(
  path: string,
  mountInfo: string,
): { readonly point: string; readonly tags: readonly string[] } {
  let found = { point: "/", tags: [] as readonly string[] };
  for (const line of mountInfo.split("\n")) {
    const fields = line.split(" ");
    const point = (fields[4] ?? "").replace(/\\(\d{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
    const holds = point === "/" || path === point || path.startsWith(`${point}/`);
    // Of several at one place the last one is seen.
    if (point === "" || !holds || point.length < found.point.length) continue;
    found = { point, tags: fields.slice(6, fields.indexOf("-")) };
  }
  return found;
}
