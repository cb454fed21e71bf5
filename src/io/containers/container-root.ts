/** The root of a container for somebody outside: of one that does not run it is mounted, with its volumes, for as long as that takes. */
import { mkdir, mkdtemp, readdir, rm, stat, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { Container, MountPoint } from "../../model/container.ts";
import { followWithin, resolveWithin } from "../files/link-free-path.ts";
import { detachAllBelow, mountFileSystem } from "../files/mount.ts";
import { removeIfEmpty } from "../files/remove-tree.ts";
import { volumeSubpath } from "./volume-store.ts";

export interface ContainerRoot {
  readonly path: string;
  close(): Promise<void>;
}
export interface ContainerRootsOptions {
  /** Holds the mounts. Nothing else is there, and no container's files: what is removed there is never what was mounted. */
  readonly directory: string;
  /** Layers of the container's image, lowest first. */
  readonly layersOf: (container: Container) => readonly string[];
  /** Where the container's own files lie. */
  readonly rootfsOf: (container: Container) => string;
  /** Mounts the volumes whose options want that, until the result is called. */
  readonly holdVolumes: (container: Container) => Promise<() => Promise<void>>;
}

export class ContainerRoots {
  readonly #options: ContainerRootsOptions;
  #cleaned: Promise<void> | null = null;

  constructor(options: ContainerRootsOptions) {
    this.#options = options;
  }

  async open(container: Container): Promise<ContainerRoot> {
    if (container.pid > 0) {
      // The dot, because the core follows no link to a directory that it is given.
      return { path: `/proc/${container.pid}/root/.`, close: () => Promise.resolve() };
    }
    this.#cleaned ??= this.#clean();
    await this.#cleaned;
    const release = await this.#options.holdVolumes(container);
    let target: string | null = null;
    let work: string | null = null;
    const close = async () => {
      try {
        if (target !== null) await removeMountPoint(target);
        if (work !== null) await rm(work, { recursive: true, force: true });
      } finally {
        await release();
      }
    };
    try {
      target = await mkdtemp(join(this.#options.directory, "root-"));
      work = await this.#workOf(container);
      await this.#mount(container, target, work);
      return { path: target, close };
    } catch (error) {
      await close();
      throw error;
    }
  }

  async #mount(container: Container, target: string, work: string): Promise<void> {
    const { layersOf, rootfsOf } = this.#options;
    // The names are short because all options must fit in one page.
    const layers = layersOf(container).toReversed();
    for (const [index, layer] of layers.entries()) await symlink(layer, join(work, String(index)));
    await symlink(`${rootfsOf(container)}/upper`, join(work, "upper"));
    await mkdir(join(work, "work"));
    const lower = `lowerdir=${[...layers.keys()].join(":")}`;
    const options = [lower, "upperdir=upper", "workdir=work", "private"];
    await mountFileSystem({ type: "overlay", source: "overlay", target, options }, work);
    if (container.startedAt === null) await createWorkingDirectory(target, container.workingDir);
    const mounts = container.mounts.toSorted((a, b) => a.target.length - b.target.length);
    for (const mount of mounts) {
      const source = await sourceOf(mount);
      const found = source === null ? null : await stat(source).catch(() => null);
      // A source that the first start creates does not exist yet.
      if (source === null || found === null) continue;
      const place = await placeOf(target, mount.target, found.isDirectory());
      const bind = [mount.nonRecursive ? "bind" : "rbind", "rprivate"];
      await mountFileSystem({ type: "none", source, target: place, options: bind });
    }
  }

  /** An empty directory on the file system of the container's files, which are made where it never ran. */
  async #workOf(container: Container): Promise<string> {
    const rootfs = this.#options.rootfsOf(container);
    await mkdir(`${rootfs}/upper`, { recursive: true, mode: 0o755 });
    return await mkdtemp(join(dirname(rootfs), "work-"));
  }

  /** Removes the mounts that a killed daemon left. */
  async #clean(): Promise<void> {
    const { directory } = this.#options;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(directory)) {
      if (/^root-[A-Za-z0-9]{6}$/.test(name)) await removeMountPoint(join(directory, name));
    }
  }
}

async function removeMountPoint(path: string): Promise<void> {
  // After a client disconnects in the middle of an archive, the core may still be unpacking.
  await detachAllBelow(path);
  await removeIfEmpty(path);
}

/** Docker creates the working directory with the container, so `docker cp` can fill it before the first start. */
async function createWorkingDirectory(root: string, path: string): Promise<void> {
  const { resolved, exists } = await followWithin(root, path);
  if (exists) return;
  await mkdir(resolved, { recursive: true, mode: 0o755 }).catch((error: NodeJS.ErrnoException) => {
    // If a file is in the way, the start reports it.
    if (!["ENOTDIR", "EEXIST", "ELOOP"].includes(error.code ?? "")) throw error;
  });
}

/** The path on the host that a mount shows; null for a tmpfs. */
async function sourceOf({ kind, source, hostPath, volume }: MountPoint): Promise<string | null> {
  if (kind === "tmpfs") return null;
  if (hostPath === null || !volume?.subpath) return hostPath ?? source;
  return await volumeSubpath(hostPath, volume.subpath);
}

/** The place below `root` that `path` means; it is made where it is missing. */
async function placeOf(root: string, path: string, isDirectory: boolean): Promise<string> {
  const found = await resolveWithin(root, path);
  if (found !== null) return found;
  const place = join(await placeOf(root, dirname(path), true), basename(path));
  if (isDirectory) await mkdir(place);
  else await writeFile(place, "");
  return place;
}
