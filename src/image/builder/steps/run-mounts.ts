/** The bind, cache and tmpfs mounts of `RUN --mount`. */
import { createHash } from "node:crypto";
import { chmod, chown, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { failure } from "../../../lib/errors.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { Mount } from "../../../model/task.ts";
import { resolvePath } from "../../dockerfile/configure.ts";
import type { RunMount } from "../../dockerfile/run-mount.ts";

/** Returns the directory that a mount's `from` option refers to. */
export type RootResolver = (from: string | null, isWritable: boolean) => Promise<string>;

/** Manages cache mounts, which persist between builds in DATA_ROOT/images/build-mounts. */
export class CacheMounts {
  readonly #directory: string;
  /** One lock per cache ID. Unless a mount is shared, only one command may use it at a time. */
  readonly #locks = new Map<string, Semaphore>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Returns the directory of the mount and a function that releases its lock. */
  async open(
    mount: RunMount,
    signal: AbortSignal,
  ): Promise<{ readonly path: string; readonly release: () => void }> {
    const id = mount.id || mount.target;
    const path = join(this.#directory, createHash("sha256").update(id).digest("hex"));
    const lock = this.#locks.get(id) ?? new Semaphore(1);
    this.#locks.set(id, lock);
    const release = mount.sharing === "shared" ? () => {} : await lock.acquire(signal);
    if ((await mkdir(path, { recursive: true })) !== undefined) {
      await chmod(path, mount.mode ?? 0o755);
      await chown(path, mount.uid, mount.gid);
    }
    return { path, release };
  }
}

/**
 * Converts RUN mounts to container mounts, except for secret and SSH mounts. Appends to `releases`
 * the functions to call after the command.
 */
export async function openRunMounts(
  mounts: readonly RunMount[],
  workingDir: string,
  caches: CacheMounts,
  resolveRoot: RootResolver,
  releases: (() => void)[],
  signal: AbortSignal,
): Promise<readonly Mount[]> {
  const containerMounts: Mount[] = [];
  for (const mount of mounts) {
    const target = resolvePath(workingDir || "/", mount.target);
    const { readOnly, sizeBytes, mode } = mount;
    if (mount.type === "tmpfs") {
      containerMounts.push({ ...mountDefaults, kind: "tmpfs", target, readOnly, sizeBytes, mode });
    } else if (mount.type === "cache") {
      if (mount.from !== null) {
        throw failure("not-implemented", "the from option of a cache mount is not supported");
      }
      const { path, release } = await caches.open(mount, signal);
      releases.push(release);
      containerMounts.push({ ...mountDefaults, kind: "bind", source: path, target, readOnly });
    } else if (mount.type === "bind") {
      const root = await resolveRoot(mount.from, !readOnly);
      const source = await resolveWithin(root, mount.source || "/");
      if (source === null) throw failure("invalid", `mount source ${mount.source} not found`);
      containerMounts.push({ ...mountDefaults, kind: "bind", source, target, readOnly });
    }
  }
  return containerMounts;
}

export const mountDefaults: Omit<Mount, "kind" | "target" | "readOnly"> = {
  source: null,
  propagation: null,
  sizeBytes: null,
  mode: null,
  createSource: false,
  nonRecursive: false,
  volume: null,
};
