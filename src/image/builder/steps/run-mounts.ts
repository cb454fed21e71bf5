/** Mounts of a RUN: directories of the host that its container sees. */
import { createHash } from "node:crypto";
import { chmod, chown, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { failure } from "../../../lib/errors.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { Mount } from "../../../model/task.ts";
import { pathFrom } from "../../dockerfile/configure.ts";
import type { RunMount } from "../../dockerfile/run-mount.ts";

/** The directory that a mount's `from` means, to be written to or not. */
export type RootOf = (from: string | null, isWritten: boolean) => Promise<string>;

/** Directories that commands keep between builds, DATA_ROOT/images/build-mounts. */
export class CacheMounts {
  readonly #directory: string;
  /** By id; one that is locked has one command at a time. */
  readonly #turns = new Map<string, Semaphore>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Answers the directory of the mount, and who is to be told when it is free again. */
  async open(
    mount: RunMount,
    signal: AbortSignal,
  ): Promise<{ readonly path: string; readonly release: () => void }> {
    const id = mount.id || mount.target;
    const path = join(this.#directory, createHash("sha256").update(id).digest("hex"));
    const turns = this.#turns.get(id) ?? new Semaphore(1);
    this.#turns.set(id, turns);
    const release = mount.sharing === "shared" ? () => {} : await turns.acquire(signal);
    if ((await mkdir(path, { recursive: true })) !== undefined) {
      await chmod(path, mount.mode ?? 0o755);
      await chown(path, mount.uid, mount.gid);
    }
    return { path, release };
  }
}

/** The mounts as a container takes them, but those that a client lends. `releases` gets what is to be called after it. */
export async function openRunMounts(
  mounts: readonly RunMount[],
  workingDir: string,
  caches: CacheMounts,
  rootOf: RootOf,
  releases: (() => void)[],
  signal: AbortSignal,
): Promise<readonly Mount[]> {
  const opened: Mount[] = [];
  for (const mount of mounts) {
    const target = pathFrom(workingDir || "/", mount.target);
    const { readOnly, sizeBytes, mode } = mount;
    if (mount.type === "tmpfs") {
      opened.push({ ...plain, kind: "tmpfs", target, readOnly, sizeBytes, mode });
    } else if (mount.type === "cache") {
      if (mount.from !== null) {
        throw failure("not-implemented", "a cache mount that begins with files is not supported");
      }
      const { path, release } = await caches.open(mount, signal);
      releases.push(release);
      opened.push({ ...plain, kind: "bind", source: path, target, readOnly });
    } else if (mount.type === "bind") {
      const root = await rootOf(mount.from, !readOnly);
      const source = await resolveWithin(root, mount.source || "/");
      if (source === null) throw failure("invalid", `mount source ${mount.source} not found`);
      opened.push({ ...plain, kind: "bind", source, target, readOnly });
    }
  }
  return opened;
}

export const plain: Omit<Mount, "kind" | "target" | "readOnly"> = {
  source: null,
  propagation: null,
  sizeBytes: null,
  mode: null,
  createSource: false,
  nonRecursive: false,
  volume: null,
};
