/** cAdvisor ignores a container unless it finds DATA_ROOT/image/overlay2/layerdb/mounts/ID/mount-id, which dockerd writes. */
import { symlink } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { writeSmallFile } from "../../../io/files/small-files.ts";

export const mountIdFile = "mount-id";

/**
 * Symlinks the `mounts` directory to the containers directory, so that each file is removed with
 * its container. A directory created by dockerd is left unchanged.
 */
export async function linkMountIds(dataRoot: string): Promise<void> {
  const layerDb = join(dataRoot, "image", "overlay2", "layerdb");
  await makeDirectories(layerDb, 0o700)
    .then(() => symlink("../../../containers", join(layerDb, "mounts")))
    // Ignore errors. Either the path already exists or the disk is full, and the daemon itself does
    // not need the link.
    .catch(() => {});
}

/** Writes the mount-id file. Errors are ignored, because the container does not need it. */
export async function writeMountId(containerDirectory: string, containerId: string): Promise<void> {
  await writeSmallFile(join(containerDirectory, mountIdFile), containerId).catch(() => {});
}
