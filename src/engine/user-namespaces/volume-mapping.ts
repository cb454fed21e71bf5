/** Decides whether a container with a user namespace sees a volume through its ID mapping. */

import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { bindsHostPath, isRemoteFileSystem } from "../../model/task-volumes.ts";
import type { UserNamespaceSupport } from "../../model/user-namespace.ts";
import type { Volume } from "../../model/volume.ts";
import { needsHostIds } from "./conflicts.ts";

/**
 * A volume that shows a directory of the host is not mapped, because the container's root would own
 * the files of the host's root. `userns-remap` uses other storage as it is, like dockerd. A stack's
 * IDs must not reach a disk, so such a volume is refused. `volume` is null for that of a plugin.
 */
export function isVolumeMapped(
  container: Pick<Container, "host" | "userNamespace">,
  volume: Pick<Volume, "name" | "options"> | null,
  { mapsTmpfs }: UserNamespaceSupport,
  hasShiftedOwners = false,
): boolean {
  const isPrivate = container.userNamespace?.kind === "private";
  if (volume === null) return isPrivate;
  const { type = "" } = volume.options;
  if (bindsHostPath(volume.options) || type === "overlay") return false;
  if (hasShiftedOwners) {
    if (!isPrivate) return false;
    throw failure(
      "invalid",
      `volume ${volume.name} cannot be used with the IDs of a stack, because its owners are shifted by userns-remap; finish the import from Docker, or copy its files to a new volume in a container`,
    );
  }
  if (!isRemoteFileSystem(type) && (type !== "tmpfs" || mapsTmpfs)) return true;
  if (!isPrivate) return false;
  const reason = `volume ${volume.name} cannot be used in a user namespace, because this node cannot map the owners of files on ${type}`;
  throw needsHostIds(container, reason);
}
