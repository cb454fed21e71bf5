/**
 * Gives the daemon access to a container's root file system. For a stopped container, the root and
 * its volumes are mounted temporarily.
 */

import { mkdir, mkdtemp, readdir, rm, symlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { followWithin, resolveWithin } from "../../../io/files/link-free-path.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { detachAllBelow, mountFileSystem } from "../../../io/files/mount.ts";
import { removeIfEmpty } from "../../../io/files/remove-tree.ts";
import {
  createEmptyFile,
  makeDirectory,
  nullUnlessBlocked,
  PathView,
  requireResponsive,
  stat,
} from "../../../io/user-paths/user-paths.ts";
import type { Container, MountPoint } from "../../../model/container.ts";
import { refuseSandbox } from "../../containers/runtimes.ts";
import { type MountedImage, mountImage, unmountImages } from "./image-mounts.ts";
import { volumeSubpath } from "./volume-store.ts";

/** Next to a root, this directory holds the sources of its image mounts. */
const imagesSuffix = "-images";

export interface ContainerRoot {
  readonly path: string;
  /** Set if the files show the host's IDs of a user namespace. It is the PID of a process in there. */
  readonly asRootOf?: number;
  close(): Promise<void>;
}
export interface ContainerRootsOptions {
  /**
   * The directory for the temporary mount points. It holds nothing else, so cleaning it up cannot
   * delete a container's files.
   */
  readonly directory: string;
  /** Returns the layers of the container's image, lowest first. */
  readonly getLayers: (container: Container) => readonly string[];
  readonly describeImage: (mount: MountPoint) => MountedImage;
  /** Returns the directory that holds the container's writable layer. */
  readonly getRootfs: (container: Container) => string;
  /**
   * Mounts the container's volumes that have mount options, and returns a function that releases
   * them.
   */
  readonly holdVolumes: (container: Container) => Promise<() => Promise<void>>;
  /** Returns the container with the host paths at which plugins have mounted its volumes. */
  readonly describeMounts?: ((container: Container) => Container) | undefined;
}

export class ContainerRoots {
  readonly #options: ContainerRootsOptions;
  #cleanup: Promise<void> | null = null;

  constructor(options: ContainerRootsOptions) {
    this.#options = options;
  }

  async open(container: Container): Promise<ContainerRoot> {
    if (container.pid > 0) {
      refuseSandbox(container, "access the files");
      // The trailing dot is needed because the core does not follow a symlink at the end of a
      // directory path.
      return {
        path: `/proc/${container.pid}/root/.`,
        ...(container.idMapping && { asRootOf: container.pid }),
        close: () => Promise.resolve(),
      };
    }
    this.#cleanup ??= this.#removeStaleMounts();
    await this.#cleanup;
    const release = await this.#options.holdVolumes(container);
    let target: string | null = null;
    let workDirectory: string | null = null;
    const close = async () => {
      try {
        if (target !== null) await removeMountPoint(target);
        if (workDirectory !== null) await rm(workDirectory, { recursive: true, force: true });
      } finally {
        await release();
      }
    };
    try {
      target = await mkdtemp(join(this.#options.directory, "root-"));
      workDirectory = await this.#createWorkDirectory(container);
      const described = this.#options.describeMounts?.(container) ?? container;
      await this.#mount(described, target, workDirectory);
      return { path: target, close };
    } catch (error) {
      await close();
      throw error;
    }
  }

  async #mount(container: Container, target: string, workDirectory: string): Promise<void> {
    const { getLayers, getRootfs } = this.#options;
    // Use short symlink names, because all mount options must fit in one memory page.
    const layers = getLayers(container).toReversed();
    for (const [index, layer] of layers.entries())
      await symlink(layer, join(workDirectory, String(index)));
    await symlink(`${getRootfs(container)}/upper`, join(workDirectory, "upper"));
    await mkdir(join(workDirectory, "work"));
    const lower = `lowerdir=${[...layers.keys()].join(":")}`;
    const options = [lower, "upperdir=upper", "workdir=work", "private"];
    await mountFileSystem({ type: "overlay", source: "overlay", target, options }, workDirectory);
    if (container.startedAt === null) await createWorkingDirectory(target, container.workingDir);
    const mounts = container.mounts.toSorted((a, b) => a.target.length - b.target.length);
    for (const mount of mounts) {
      const source =
        mount.kind === "image"
          ? (await mountImage(`${target}${imagesSuffix}`, this.#options.describeImage(mount)))
              .source
          : await resolveMountSource(mount);
      if (source !== null) await requireResponsive(source);
      const sourceStats = source === null ? null : await stat(source).catch(nullUnlessBlocked);
      // Skip a source that does not exist yet. It is created when the container first starts.
      if (source === null || sourceStats === null) continue;
      const mountTarget = await ensureMountTarget(target, mount.target, sourceStats.isDirectory());
      const bindOptions = [mount.nonRecursive ? "bind" : "rbind", "rprivate"];
      await mountFileSystem({ type: "none", source, target: mountTarget, options: bindOptions });
    }
  }

  /**
   * Creates an empty work directory on the same file system as the container's writable layer. The
   * layer is created too if the container has never run.
   */
  async #createWorkDirectory(container: Container): Promise<string> {
    const rootfs = this.#options.getRootfs(container);
    await makeDirectories(`${rootfs}/upper`, 0o755);
    return await mkdtemp(join(dirname(rootfs), "work-"));
  }

  /** Removes the mounts that a killed daemon left. */
  async #removeStaleMounts(): Promise<void> {
    const { directory } = this.#options;
    await makeDirectories(directory, 0o700);
    for (const name of await readdir(directory)) {
      if (/^root-[A-Za-z0-9]{6}$/.test(name)) await removeMountPoint(join(directory, name));
    }
  }
}

async function removeMountPoint(path: string): Promise<void> {
  // If a client disconnects in the middle of an archive, the core may still be unpacking it.
  await detachAllBelow(path);
  await unmountImages(`${path}${imagesSuffix}`);
  await removeIfEmpty(path);
}

/** Docker creates the working directory with the container, so `docker cp` can fill it before the first start. */
async function createWorkingDirectory(root: string, path: string): Promise<void> {
  const { resolved, exists } = await followWithin(root, path);
  if (exists) return;
  await makeDirectories(resolved, 0o755).catch((error: NodeJS.ErrnoException) => {
    // If a file blocks the path, the error is reported when the container starts.
    if (!["ENOTDIR", "EEXIST", "ELOOP"].includes(error.code ?? "")) throw error;
  });
}

/** Returns the host path of a mount's source, or null for a tmpfs. */
async function resolveMountSource({
  kind,
  source,
  hostPath,
  volume,
}: MountPoint): Promise<string | null> {
  if (kind === "tmpfs") return null;
  if (hostPath === null || !volume?.subpath) return hostPath ?? source;
  return await volumeSubpath(hostPath, volume.subpath);
}

/** Resolves `path` below `root`, and creates it if it is missing. */
async function ensureMountTarget(
  root: string,
  path: string,
  isDirectory: boolean,
): Promise<string> {
  const found = await resolveWithin(root, path, await PathView.open(root));
  if (found !== null) return found;
  const mountTarget = join(await ensureMountTarget(root, dirname(path), true), basename(path));
  if (isDirectory) await makeDirectory(mountTarget);
  else await createEmptyFile(mountTarget);
  return mountTarget;
}
