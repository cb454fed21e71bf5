/** cAdvisor ignores a container unless it finds DATA_ROOT/image/overlay2/layerdb/mounts/ID/mount-id, which dockerd writes. */
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";

export const mountIdFile = "mount-id";

/** Links that directory to the containers' own, so that the file is removed with its container. dockerd's directory is left alone. */
export async function linkMountIds(dataRoot: string): Promise<void> {
  const layerDb = join(dataRoot, "image", "overlay2", "layerdb");
  await mkdir(layerDb, { recursive: true, mode: 0o700 })
    .then(() => symlink("../../../containers", join(layerDb, "mounts")))
    // The path exists already, or the disk is full. The daemon itself does not need the link.
    .catch(() => {});
}

/** A failure is ignored, because the container does not need the file. */
export async function writeMountId(containerDirectory: string, containerId: string): Promise<void> {
  await writeFile(join(containerDirectory, mountIdFile), containerId).catch(() => {});
}
