/** Decides whether a container with a user namespace sees a volume through its ID mapping. */

import { failure } from "../../lib/errors.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { bindsHostPath, isRemoteFileSystem } from "../../model/task-volumes.ts";
import type { UserNamespaceSupport } from "../../model/user-namespace.ts";
import type { Volume } from "../../model/volume.ts";
import type { Volumes } from "../volumes/volumes.ts";
import { needsHostIds } from "./conflicts.ts";
import type { UserNamespaces } from "./user-namespaces.ts";

interface MappingContext {
  readonly volumes: Pick<Volumes, "hasShiftedOwners" | "list">;
  readonly userNamespaces: Pick<UserNamespaces, "support">;
}

/** Returns true if the container has a user namespace in which the mount is not mapped. */
export async function showsHostIds(
  context: MappingContext,
  container: Container,
  { kind, source, mapIds }: MountPoint,
): Promise<boolean> {
  if (container.idMapping === undefined || mapIds) return false;
  if (kind !== "volume") return kind === "bind";
  const volume = context.volumes.list().find(({ name }) => name === source) ?? null;
  return !(await mapsVolume(context, container, volume));
}

/** Applies `isVolumeMapped` to the node's kernel and to the volume's files. */
export async function mapsVolume(
  { volumes, userNamespaces }: MappingContext,
  container: Container,
  volume: Volume | null,
): Promise<boolean> {
  if (container.idMapping === undefined) return false;
  const hasShiftedOwners = volume !== null && (await volumes.hasShiftedOwners(volume));
  return isVolumeMapped(container, volume, await userNamespaces.support(), hasShiftedOwners);
}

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
