/** Gives the files that a container mounts the labels with which it can use them. */

import { failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { hasProjectFiles } from "../../model/image-mounts.ts";
import { bindsHostPath } from "../../model/task-volumes.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { describeMountedImage } from "../containers/image-mounts.ts";
import type { ContainerRecords, HostFacts } from "../containers/records.ts";
import { joinedContainerId } from "../containers/shared-namespaces.ts";
import type { WaitFor } from "../containers/slow-steps.ts";
import type { OciInput } from "../oci/input.ts";
import type { Volumes } from "../volumes/volumes.ts";
import type { Selinux } from "./selinux.ts";
import { isSystemPath } from "./system-paths.ts";

interface RelabelContext {
  readonly host: Pick<HostFacts, "selinux" | "realPath">;
  readonly volumes: Pick<Volumes, "list">;
  readonly images: Pick<ImageStore, "find" | "layerDirectories">;
  readonly records: Pick<ContainerRecords, "containerDirectory">;
  readonly log: Log;
}

interface MountedFiles extends Pick<OciInput, "etc" | "sharedMemory"> {
  /** The container's mounts in the order of its record, with host paths as their sources. */
  readonly mounts: readonly MountPoint[];
  readonly layers: readonly string[];
  /** The host paths of its secrets and configs. */
  readonly filePaths: readonly string[];
}

/** Throws "invalid", before it changes any file, if a label or a path is refused. */
export async function labelFiles(
  context: RelabelContext,
  container: Container,
  files: MountedFiles,
  waitFor: WaitFor,
): Promise<void> {
  const { selinux } = context.host;
  const { id, selinuxLabels: labels } = container;
  if (selinux === undefined || labels === undefined) return;
  for (const label of [labels.process, labels.mount]) {
    if (label === "" || (await selinux.isValid(label))) continue;
    throw failure(
      "invalid",
      `cannot apply the SELinux label ${label}: the host's policy does not define it; correct the label options`,
    );
  }
  const targets: { readonly mount: MountPoint; readonly path: string }[] = [];
  for (const [index, mount] of container.mounts.entries()) {
    const path = await findPathToRelabel(
      context,
      selinux,
      mount,
      files.mounts[index]?.source ?? "",
    );
    if (path !== null) targets.push({ mount, path });
  }
  await labelGeneratedFiles(selinux, container, files, labels.mount);
  // For mprotect(2), older kernels check the label of the file in the layer, not that of the overlay.
  await waitFor("the SELinux labels of the image to be set", async () => {
    const mounted = container.mounts.flatMap((mount) =>
      mount.kind === "image"
        ? describeMountedImage(mount, context.images).layers
        : (mount.overlay?.layers ?? []),
    );
    await selinux.labelLayers([...files.layers, ...mounted]);
    // A standalone container may have files from `docker cp`, or from a run without labels.
    const upper = `${context.records.containerDirectory(id)}/rootfs/upper`;
    if (container.host !== undefined) await selinux.relabel([upper], labels.mount);
  });
  for (const { mount, path } of targets) {
    const label = mount.relabel === "Z" ? labels.mount : selinux.sharedLabel;
    await waitFor(`the SELinux labels of ${mount.source} to be set`, async () => {
      // New files inherit their directory's label, but project files are moved into the volume.
      const inherits = mount.relabel === undefined && !hasProjectFiles(mount);
      if (inherits && (await selinux.readLabel(path)) === label) return;
      if (await selinux.canRelabel(path)) return await selinux.relabel([path], label);
      context.log.warn({ id, path }, "the file system of a mount cannot store SELinux labels");
    });
  }
}

async function labelGeneratedFiles(
  selinux: Selinux,
  { host }: Container,
  { etc, filePaths, sharedMemory }: MountedFiles,
  label: string,
): Promise<void> {
  const paths = [...filePaths];
  if (sharedMemory !== undefined && host?.ipcMode === "shareable") paths.push(sharedMemory);
  // A container that joins a network namespace mounts the /etc files of its owner.
  if (joinedContainerId(host?.networkMode ?? "") === null) paths.push(...Object.values(etc));
  else await selinux.relabel(Object.values(etc), selinux.sharedLabel);
  if (paths.length > 0) await selinux.relabel(paths, label);
}

/** Returns null if the mount's files keep their labels. */
async function findPathToRelabel(
  { host, volumes }: RelabelContext,
  selinux: Selinux,
  { kind, source, relabel, overlay }: MountPoint,
  mountedPath: string,
): Promise<string | null> {
  // The core mounts an overlay with the container's label.
  if ((kind !== "volume" && kind !== "bind") || overlay !== undefined) return null;
  const volume = kind === "volume" ? volumes.list().find(({ name }) => name === source) : undefined;
  const boundPath = bindsHostPath(volume?.options ?? {}) ? volume?.options["device"] : undefined;
  const isHostPath = kind === "bind" || boundPath !== undefined;
  if (isHostPath && relabel === undefined) return null;
  const path = await host.realPath(mountedPath);
  if (relabel === "own" || (volume !== undefined && !isHostPath)) return path;
  const origin = boundPath === undefined ? path : await host.realPath(boundPath);
  // A plugin can return any path, also one in the data root.
  if (!isSystemPath(origin, isHostPath ? selinux.ownDirectories : [])) return path;
  if (relabel === undefined) return null;
  throw failure(
    "invalid",
    `SELinux relabeling of ${origin} is not allowed, because the host needs its labels; remove the option ${relabel} from the mount of ${source}, and use the security option label=disable if the container needs access`,
  );
}
