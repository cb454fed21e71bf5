/**
 * Gives the daemon access to a container's root file system. For a stopped container, the root and
 * its volumes are mounted temporarily.
 */

import { mkdir, mkdtemp, readdir, rm, symlink } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { followWithin } from "../../../io/files/link-free-path.ts";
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
import { failure } from "../../../lib/errors.ts";
import type { Container, MountPoint } from "../../../model/container.ts";
import { refuseSandbox } from "../../containers/runtimes.ts";
import { type MountedImage, mountImage, unmountImages } from "./image-mounts.ts";
import { type Bind, mountMappedBind } from "./mapped-bind.ts";
import { volumeSubpath } from "./volume-store.ts";

/** Next to a root, this directory holds the sources of its image mounts. */
const imagesSuffix = "-images";

export interface UnavailableMount {
  /** The path in the container, with symlinks resolved. */
  readonly target: string;
  readonly reason: string;
}
export interface ContainerRoot {
  readonly path: string;
  /** Set if the files show the host's IDs of a user namespace. It is the PID of a process in there. */
  readonly asRootOf?: number;
  /** The mounts that cannot be shown with the container's IDs. A read-only placeholder covers each. */
  readonly unavailable: readonly UnavailableMount[];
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
  /** Returns true if the container's user namespace does not map the mount. */
  readonly showsHostIds: (container: Container, mount: MountPoint) => Promise<boolean>;
  readonly coreBinary: string;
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
        unavailable: [],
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
      await this.#mountLayers(described, target, workDirectory);
      return { path: target, unavailable: await this.#addMounts(described, target), close };
    } catch (error) {
      await close();
      throw error;
    }
  }

  async #mountLayers(container: Container, target: string, workDirectory: string): Promise<void> {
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
  }

  async #addMounts(container: Container, target: string): Promise<readonly UnavailableMount[]> {
    const unavailable: UnavailableMount[] = [];
    const mounts = container.mounts.toSorted((a, b) => a.target.length - b.target.length);
    for (const mount of mounts) {
      if (unavailable.length > 0) {
        const path = await pathInRoot(target, mount.target);
        if (unavailable.some((outer) => isWithin(path, outer.target))) continue;
      }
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
      const bind = { source, target: mountTarget, recursive: !mount.nonRecursive };
      const reason = await this.#bind(container, mount, bind);
      if (reason !== null)
        unavailable.push({ target: await pathInRoot(target, mount.target), reason });
    }
    return unavailable;
  }

  /** Returns null, or why it has mounted a placeholder. */
  async #bind(container: Container, mount: MountPoint, bind: Bind): Promise<string | null> {
    const { coreBinary, showsHostIds } = this.#options;
    const { source, target, recursive } = bind;
    if (container.idMapping === undefined || !(await showsHostIds(container, mount))) {
      const options = [recursive ? "rbind" : "bind", "rprivate"];
      await mountFileSystem({ type: "none", source, target, options });
      return null;
    }
    const reason = await mountMappedBind(coreBinary, bind, container.idMapping);
    // Without the placeholder, an archive could put files where the container never sees them.
    if (reason !== null)
      await mountFileSystem({ type: "none", source: target, target, options: ["bind", "ro"] });
    return reason;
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

/** Resolves the symlinks in `path` as the container would. */
export async function pathInRoot(root: string, path: string): Promise<string> {
  const { resolved } = await followWithin(root, path, await PathView.open(root));
  return `/${relative(root, resolved)}`;
}

/** Throws if `path` is in an unavailable mount or, with `includesContents`, contains one. */
export function requireAvailable(
  { unavailable }: ContainerRoot,
  path: string,
  includesContents = false,
): void {
  const mount = unavailable.find(
    ({ target }) => isWithin(path, target) || (includesContents && isWithin(target, path)),
  );
  if (mount === undefined) return;
  throw failure(
    "conflict",
    `cannot access the mount at ${mount.target} while the container is stopped, because the container has a user namespace (${mount.reason}); start the container, or copy the files on the host`,
  );
}

function isWithin(path: string, directory: string): boolean {
  return directory === "/" || `${path}/`.startsWith(`${directory}/`);
}

async function removeMountPoint(path: string): Promise<void> {
  // If a client disconnects in the middle of an archive, the core may still be unpacking it.
  await detachAllBelow(path);
  await unmountImages(`${path}${imagesSuffix}`);
  await removeIfEmpty(path);
}

/** Docker creates the working directory with the container, so `docker cp` can fill it before the first start. */
export async function createWorkingDirectory(root: string, path: string): Promise<void> {
  const { resolved, exists, isLoop } = await followWithin(root, path);
  if (exists || isLoop) return;
  await makeDirectories(resolved, 0o755).catch((error: NodeJS.ErrnoException) => {
    // If a file blocks the path, the error is reported when the container starts.
    if (!["ENOTDIR", "EEXIST"].includes(error.code ?? "")) throw error;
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

/** Resolves `path` below `root`, and creates it if it is missing. A dangling symlink gets its target. */
export async function ensureMountTarget(
  root: string,
  path: string,
  isDirectory: boolean,
): Promise<string> {
  const { resolved, exists, isLoop } = await followWithin(root, path, await PathView.open(root));
  if (isLoop) throw failure("invalid", `mount target ${path}: too many levels of symbolic links`);
  if (exists) return resolved;
  await makeDirectory(isDirectory ? resolved : dirname(resolved));
  if (!isDirectory) await createEmptyFile(resolved);
  return resolved;
}
