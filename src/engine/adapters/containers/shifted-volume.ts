/** Recognizes a volume in which a dockerd with `userns-remap` has stored files under the host's IDs. */
import { lstat, stat } from "../../../io/user-paths/user-paths.ts";
import { isContainerId, isHostId } from "../../../model/id-mapping.ts";
import type { IdMapping } from "../../../model/user-namespace.ts";

/** The owner of the top directory decides, because it stays with the data in a move or a restore. */
export async function hasShiftedOwners(
  mountpoint: string,
  remap: IdMapping | undefined,
): Promise<boolean> {
  if (remap === undefined) return false;
  const { uid } = await stat(mountpoint);
  if (!isHostId(remap.uids, uid)) return false;
  // In a very large range, a container can have this ID too. Then only a link to Docker's directory counts.
  return !isContainerId(remap.uids, uid) || (await lstat(mountpoint)).isSymbolicLink();
}
