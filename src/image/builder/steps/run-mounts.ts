/** The bind, cache and tmpfs mounts of `RUN --mount`. */

import { createHash } from "node:crypto";
import { chmod, chown, lstat, rename, utimes } from "node:fs/promises";
import { join } from "node:path";
import type { BuildRequest } from "../../../backend/builds.ts";
import { directorySize } from "../../../io/files/bytes-below.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import type { Clock } from "../../../lib/clock.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { Mount } from "../../../model/task.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import type { RunMount } from "../../../specs/dockerfile/run-mount.ts";

/** Returns the prefix of the IDs of a build's cache mounts. The argument cannot leave the scope. */
export function getCacheNamespace({ args, confinement }: BuildRequest): string {
  const requested = args.get("BUILDKIT_CACHE_MOUNT_NS") ?? "";
  return confinement === undefined ? requested : JSON.stringify([confinement.scope, requested]);
}

/** Returns the text with which the IDs of all cache mounts of a scope begin. */
export function getScopePrefix(scope: string): string {
  return `[${JSON.stringify(scope)},`;
}

const directoryName = /^[0-9a-f]{64}(?:\.removing)?$/;
/** The names of the directories of a scope begin with the same digits. */
const scopeDigits = 16;

function toDirectoryName(id: string): string {
  const hash = (text: string) => createHash("sha256").update(text).digest("hex");
  const [prefix = id] = /^\["[^"]*",/.exec(id) ?? [];
  return hash(prefix).slice(0, scopeDigits) + hash(id).slice(scopeDigits);
}

interface IdleMount {
  readonly name: string;
  readonly bytes: number;
  readonly createdAtMs: number;
  readonly lastUsedAtMs: number;
}

/** Manages cache mounts, which persist between builds in DATA_ROOT/images/build-mounts. */
export class CacheMounts {
  readonly #directory: string;
  readonly #clock: Pick<Clock, "now">;
  /** One lock per cache ID. Unless a mount is shared, only one command may use it at a time. */
  readonly #locks = new Map<string, Semaphore>();
  /** The directory name of each mount that a command is using. */
  readonly #uses = new Set<{ readonly name: string }>();
  #renaming: Promise<unknown> = Promise.resolve();

  constructor(directory: string, clock: Pick<Clock, "now">) {
    this.#clock = clock;
    this.#directory = directory;
  }

  /** Returns the directory of the mount and a function that releases its lock. */
  async open(
    mount: Pick<RunMount, "id" | "target" | "sharing" | "mode" | "uid" | "gid">,
    signal: AbortSignal,
  ): Promise<{ readonly path: string; readonly release: () => void }> {
    const id = mount.id || mount.target;
    const use = { name: toDirectoryName(id) };
    const path = join(this.#directory, use.name);
    const lock = this.#locks.get(id) ?? new Semaphore(1);
    this.#locks.set(id, lock);
    const unlock = mount.sharing === "shared" ? () => {} : await lock.acquire(signal);
    const release = () => {
      this.#uses.delete(use);
      unlock();
    };
    this.#uses.add(use);
    try {
      await this.#renaming;
      if ((await makeDirectories(path)) !== undefined) {
        await chmod(path, mount.mode ?? 0o755);
        await chown(path, mount.uid, mount.gid);
      }
      const seconds = this.#clock.now() / 1_000;
      await utimes(path, seconds, seconds);
    } catch (error) {
      release();
      throw error;
    }
    return { path, release };
  }

  /** Yields the directories that no command is using, including those of interrupted removals. */
  async *listIdle(): AsyncIterable<IdleMount> {
    for (const name of await listDirectory(this.#directory)) {
      if (!directoryName.test(name) || this.#isUsed(name)) continue;
      const path = join(this.#directory, name);
      // Garbage collection may have removed it meanwhile.
      const stats = await lstat(path).catch(() => null);
      if (stats === null) continue;
      const [createdAtMs, lastUsedAtMs] = [
        Math.floor(stats.birthtimeMs),
        Math.floor(stats.mtimeMs),
      ];
      yield { name, bytes: await directorySize(path), createdAtMs, lastUsedAtMs };
    }
  }

  /** Removes a directory unless a command is using it. No command sees it half removed. */
  async remove(name: string): Promise<boolean> {
    const path = join(this.#directory, name);
    const removingPath = `${path.replace(/\.removing$/, "")}.removing`;
    if (path !== removingPath) {
      await removeTree(removingPath);
      if (this.#isUsed(name)) return false;
      const renaming = rename(path, removingPath);
      this.#renaming = renaming.catch(() => {});
      await renaming;
    }
    await removeTree(removingPath);
    return true;
  }

  /** Removes the directories of a scope that no command is using. */
  async removeScope(scope: string): Promise<void> {
    const digits = toDirectoryName(getScopePrefix(scope)).slice(0, scopeDigits);
    for (const name of await listDirectory(this.#directory)) {
      if (name.startsWith(digits) && directoryName.test(name)) await this.remove(name);
    }
  }

  #isUsed(name: string): boolean {
    return [...this.#uses].some((use) => use.name === name);
  }
}

/** Converts RUN mounts to container mounts, except for secret and SSH mounts. */
export async function openRunMounts(
  mounts: readonly RunMount[],
  workingDir: string,
  openSource: (mount: RunMount) => Promise<Pick<Mount, "source" | "overlay">>,
): Promise<readonly Mount[]> {
  const containerMounts: Mount[] = [];
  for (const mount of mounts) {
    const target = resolvePath(workingDir || "/", mount.target);
    const { type, readOnly, sizeBytes, mode } = mount;
    const tmpfs = { kind: "tmpfs", sizeBytes, mode, tmpfsOptions: ["exec"] } as const;
    if (type === "tmpfs") containerMounts.push({ ...mountDefaults, ...tmpfs, target, readOnly });
    else if (type === "bind" || type === "cache")
      containerMounts.push({ ...mappedBind, ...(await openSource(mount)), target, readOnly });
  }
  return containerMounts;
}

export const mountDefaults: Omit<Mount, "kind" | "target" | "readOnly"> = {
  source: null,
  propagation: null,
  sizeBytes: null,
  mode: null,
  createSource: false,
  relabel: "own",
  nonRecursive: false,
  volume: null,
};

/** A bind mount of the builder's own files, whose owners on the disk are those that the command sees. */
export const mappedBind: Omit<Mount, "target" | "readOnly"> = {
  ...mountDefaults,
  kind: "bind",
  mapIds: true,
};
