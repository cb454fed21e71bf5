/**
 * Stores the copies of managed volumes that no container can mount: incoming, standby and moved-away
 * ones. Each is a directory DATA_ROOT/volumes/.copies/COPY_ID with the layout of a volume, so that
 * one rename makes it the volume.
 */
import { chmod, opendir, rename, rm, stat, utimes } from "node:fs/promises";
import { join } from "node:path";
import {
  copiesDirectoryName,
  sealName,
} from "../../../../engine/adapters/containers/volume-store.ts";
import { setMarker, syncDirectory } from "../../../../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../../../../io/files/checked-json.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { listDirectory, pathExists } from "../../../../io/files/own-files.ts";
import { removeTree } from "../../../../io/files/remove-tree.ts";
import type { Clock, InstantMs } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { RetentionTimer } from "../../../../lib/retention-timer.ts";
import type { Volume } from "../../../../model/volume.ts";
import { type FoundSpare, readStoredOrder } from "../../model/spare-copies.ts";

/** How long a complete copy is kept after the managers have stopped naming it. */
export const copyRetentionMs: number = 24 * 60 * 60_000;

const copyIdPattern = /^[0-9a-z]{25}$/;
/** The files next to `_data` that exist only while the directory is a copy. */
export const copyFiles = {
  /**
   * An empty file that exists only if the copy is complete. Its mtime is when the copy was found
   * to have lost its assignment, or 0.
   */
  complete: "complete",
  /** The source's files as of the last complete pass. */
  listing: "listing",
  nextListing: "listing.next",
  changes: "changes",
  /** The core's record of the copy's blocks (native/crates/volumes/src/index.rs). */
  index: "index",
  nextIndex: "index.next",
} as const;

export class CopyStore {
  readonly #volumesDirectory: string;
  readonly #root: string;
  readonly #clock: Clock;
  readonly #retention: RetentionTimer;

  constructor(dataRoot: string, clock: Clock) {
    this.#clock = clock;
    this.#retention = new RetentionTimer(clock, copyRetentionMs);
    this.#volumesDirectory = join(dataRoot, "volumes");
    this.#root = join(this.#volumesDirectory, copiesDirectoryName);
  }

  directory(copyId: string): string {
    if (!copyIdPattern.test(copyId)) throw failure("invalid", `invalid copy ID ${copyId}`);
    return join(this.#root, copyId);
  }

  async list(): Promise<readonly string[]> {
    return (await listDirectory(this.#root)).filter((name) => copyIdPattern.test(name));
  }

  /** Creates the copy if necessary and marks it as incomplete. Returns its directory. */
  async open(copyId: string): Promise<string> {
    const directory = this.directory(copyId);
    await makeDirectories(this.#root, 0o700);
    await makeDirectories(join(directory, "_data"));
    await setMarker(join(directory, copyFiles.complete), false);
    return directory;
  }

  /**
   * Marks a copy as complete. Its data must already be on the disk. The volume's record is written
   * now, so that the activation needs no free space.
   */
  async complete(copyId: string, volume: Omit<Volume, "mountpoint">): Promise<void> {
    const directory = this.directory(copyId);
    await chmod(directory, 0o701);
    await writeChecked(join(directory, "volume.json"), { ...volume, copyId });
    await markComplete(directory);
    await syncDirectory(this.#root);
  }

  /** Gives an open, empty copy the data of a complete one, and removes that. */
  async reuse(baseCopyId: string, copyId: string): Promise<boolean> {
    const data = join(this.directory(copyId), "_data");
    if (!(await this.isComplete(baseCopyId)) || (await hasEntries(data))) return false;
    const base = this.directory(baseCopyId);
    await setMarker(join(base, copyFiles.complete), false);
    await rename(join(base, "_data"), data);
    await removeTree(base);
    return true;
  }

  isComplete(copyId: string): Promise<boolean> {
    return pathExists(join(this.directory(copyId), copyFiles.complete));
  }

  /** Returns the complete copies of the volume `name`. */
  async listSpares(name: string): Promise<readonly FoundSpare[]> {
    const spares: FoundSpare[] = [];
    for (const copyId of await this.list()) {
      if (!(await this.isComplete(copyId))) continue;
      const path = (file: string) => join(this.directory(copyId), file);
      const record = (await readChecked(path("volume.json")).catch(() => null)) as Volume | null;
      if (record?.name !== name) continue;
      // The source of a move was written until it was sealed.
      const seal = await stat(path(sealName)).catch(() => null);
      const takenAt = Math.floor(seal?.mtimeMs ?? record.createdAt) as InstantMs;
      spares.push({ copyId, takenAt, order: readStoredOrder(record, seal !== null) });
    }
    return spares;
  }

  /** Makes a complete copy the volume `name`, whose directory must not exist. */
  async activate(copyId: string, name: string): Promise<void> {
    await rename(this.directory(copyId), join(this.#volumesDirectory, name));
    await syncDirectory(this.#volumesDirectory);
  }

  /** Removes the files that an activated copy no longer needs. */
  async finishActivation(name: string): Promise<void> {
    // The volume may later have to leave a full disk, on which no directory can be created.
    await makeDirectories(this.#root, 0o700).catch(() => {});
    for (const file of Object.values(copyFiles)) {
      await rm(join(this.#volumesDirectory, name, file), { force: true });
    }
  }

  /** Turns the volume `name` into a complete copy, which expires unless it is assigned again. */
  async retire(name: string, copyId: string): Promise<void> {
    const source = join(this.#volumesDirectory, name);
    await makeDirectories(this.#root, 0o700);
    await markComplete(source);
    await rename(source, this.directory(copyId));
    await syncDirectory(this.#volumesDirectory);
  }

  /** Stops the expiry of a copy that is assigned again. */
  async keep(copyId: string): Promise<void> {
    const marker = join(this.directory(copyId), copyFiles.complete);
    const stats = await stat(marker).catch(() => null);
    if (stats !== null && stats.mtimeMs !== 0) await utimes(marker, 0, 0);
  }

  /** Removes an unassigned copy if it is incomplete or has expired. Returns true if it was removed. */
  async expire(copyId: string): Promise<boolean> {
    const directory = this.directory(copyId);
    const marker = join(directory, copyFiles.complete);
    if (await pathExists(marker)) {
      const now = this.#clock.now();
      const unassignedAt = Math.round((await stat(marker)).mtimeMs) as InstantMs;
      if (unassignedAt === 0) await utimes(marker, new Date(now), new Date(now));
      if (this.#retention.remainingMs(copyId, unassignedAt || now) > 0) return false;
    }
    await this.remove(copyId);
    return true;
  }

  async remove(copyId: string): Promise<void> {
    const directory = this.directory(copyId);
    if (await this.isComplete(copyId)) await setMarker(join(directory, copyFiles.complete), false);
    await removeTree(directory);
    this.#retention.forget(copyId);
  }
}

async function markComplete(directory: string): Promise<void> {
  const marker = join(directory, copyFiles.complete);
  await setMarker(marker, true);
  await utimes(marker, 0, 0);
}

async function hasEntries(path: string): Promise<boolean> {
  for await (const _entry of await opendir(path)) return true;
  return false;
}
