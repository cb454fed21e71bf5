/** The directory of one task in the archive: `task.json` and the numbered files of its log. */
import { createReadStream, createWriteStream, type FSWatcher, watch } from "node:fs";
import { appendFile, copyFile, link, lstat, open, rename, rm, utimes } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import { removeIfEmpty } from "../../../io/files/remove-tree.ts";
import { writeSmallFile } from "../../../io/files/small-files.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import {
  isCompressed,
  type LoggedTask,
  parseSequence,
  type Segment,
  segmentName,
} from "../model/task-log.ts";

export const recordName = "task.json";
/** The suffix of a compressed file that is still being written or received. */
export const partSuffix = ".part";
/** It compresses logs almost as well as the default level, in half the time. */
const gzipLevel = 4;
/** The coarsest timestamps of the supported file systems. */
const timestampResolutionMs = 1_000;
/** A directory that is watched is still checked this often, because a notification can be lost. */
const watchedCheckMs = 60_000;
const bufferBytes: number = 256 * 1024;

export class StoredLog {
  readonly task: LoggedTask;
  readonly directory: string;
  /** True if the task ran on another node. */
  readonly isCopy: boolean;
  /** Oldest first, as of the last `refresh`. */
  segments: readonly Segment[] = [];
  /** The state of the container before the last `refresh`. Null if the files must be listed again. */
  #listedState: string | null = null;
  /** The modification time of the directory before the last `refreshArchived`. */
  #listedChangeMs: number | null = null;
  /** Set while the directory is known not to have changed since `refreshArchived` checked it. */
  #watch: { readonly watcher: FSWatcher; readonly since: number } | null = null;
  /** A listing must not see half of a change. */
  readonly #changes = new SerialQueue();

  constructor(task: LoggedTask, directory: string, isCopy: boolean) {
    this.task = task;
    this.directory = directory;
    this.isCopy = isCopy;
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  /** The record is not synced, like the log itself. */
  create(): Promise<void> {
    return this.#changes.run(async () => {
      await makeDirectories(this.directory, 0o700);
      await writeSmallFile(this.path(recordName), JSON.stringify(this.task), { mode: 0o600 });
    });
  }

  refresh(): Promise<void> {
    return this.#changes.run(() => this.#list());
  }

  /**
   * Like `refresh`, but the size of the file that the container writes may stay outdated. That file
   * is archived by a rotation, which adds a file and so changes the directory.
   */
  async refreshArchived(): Promise<void> {
    const hasOthers = this.segments.filter(({ isArchived }) => !isArchived).length > 1;
    const watchedMs = performance.now() - (this.#watch?.since ?? Number.NEGATIVE_INFINITY);
    if (!hasOthers && watchedMs < watchedCheckMs) return;
    const changedMs = (await lstat(this.directory).catch(() => null))?.mtimeMs;
    if (!hasOthers && changedMs === this.#listedChangeMs) return await this.#startWatching();
    this.#stopWatching();
    // A second change within the resolution of the timestamp would go unnoticed.
    const isSettled = changedMs !== undefined && Date.now() - changedMs > timestampResolutionMs;
    await this.refresh();
    this.#listedChangeMs = isSettled ? changedMs : null;
  }

  #stopWatching(): void {
    this.#watch?.watcher.close();
    this.#watch = null;
  }

  /** The watch ends at the first notification, so a busy log does not wake the daemon. */
  async #startWatching(): Promise<void> {
    this.#stopWatching();
    const stop = () => this.#stopWatching();
    try {
      const watcher = watch(this.directory, { persistent: false }, stop).on("error", stop);
      this.#watch = { watcher, since: performance.now() };
    } catch {
      // The host's limit of inotify watches is reached, so each sweep checks the directory.
      return;
    }
    const changedMs = (await lstat(this.directory).catch(() => null))?.mtimeMs;
    if (changedMs !== this.#listedChangeMs) stop();
  }

  /** Lists the files once for each state of a container that writes nothing. */
  refreshOnce(state: string): Promise<void> {
    this.#stopWatching();
    return this.#changes.run(async () => {
      if (this.#listedState === state) return;
      await this.#list();
      this.#listedState = state;
    });
  }

  /** Adds received bytes to a file of a copy. */
  append(path: string, data: Uint8Array, modifiedMs: number): Promise<void> {
    return this.#changes.run(async () => {
      this.#listedState = null;
      await appendFile(path, data, { mode: 0o600 });
      await utimes(path, modifiedMs / 1000, modifiedMs / 1000);
    });
  }

  /** Adds a file of a container's log. It is linked if possible, and a repeated call does nothing. */
  adopt(source: string, sequence: number): Promise<void> {
    const target = this.path(segmentName(sequence, isCompressed(source)));
    return this.#changes.run(async () => {
      await link(source, target).catch(async (error: NodeJS.ErrnoException) => {
        if (error.code !== "EEXIST") await copyFile(source, target);
      });
    });
  }

  /** After a crash at any point, the lines are in the plain file, in the compressed one, or in both. */
  async compress(segment: Segment): Promise<void> {
    const part = this.path(`${segment.name}.gz${partSuffix}`);
    try {
      await pipeline(
        createReadStream(this.path(segment.name), { highWaterMark: bufferBytes }),
        createGzip({ level: gzipLevel, chunkSize: bufferBytes }),
        createWriteStream(part, { mode: 0o600 }),
      );
      await this.commitPart(segment.sequence, segment.modifiedMs);
    } catch (error) {
      await rm(part, { force: true });
      // The monitor removes the oldest file if too many wait.
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      await this.refresh();
    }
  }

  /** Replaces a plain file by its complete compressed form. */
  async commitPart(sequence: number, modifiedMs: number): Promise<void> {
    const name = segmentName(sequence, true);
    const part = this.path(`${name}${partSuffix}`);
    await utimes(part, modifiedMs / 1000, modifiedMs / 1000);
    const file = await open(part, "r");
    await file.sync().finally(() => file.close());
    await this.#changes.run(async () => {
      await rename(part, this.path(name));
      await rm(this.path(segmentName(sequence, false)), { force: true });
      const compressed = await this.#describe(name, sequence);
      this.#replace(sequence, compressed);
    });
  }

  remove({ sequence }: Segment): Promise<void> {
    return this.#changes.run(async () => {
      for (const suffix of ["", ".gz", `.gz${partSuffix}`]) {
        await rm(this.path(`${segmentName(sequence, false)}${suffix}`), { force: true });
      }
      this.#replace(sequence, null);
    });
  }

  /** Removes the record and incomplete files. The directory stays if it contains anything else. */
  discard(): Promise<void> {
    this.#stopWatching();
    return this.#changes.run(async () => {
      const parts = (await listDirectory(this.directory)).filter((name) =>
        /^\d+\.log\.gz\.part$/.test(name),
      );
      for (const name of [...parts, recordName]) await rm(this.path(name), { force: true });
      await removeIfEmpty(this.directory);
    });
  }

  #replace(sequence: number, segment: Segment | null): void {
    const others = this.segments.filter((other) => other.sequence !== sequence);
    this.segments = [...others, ...(segment === null ? [] : [segment])].sort(compareSequence);
  }

  async #list(): Promise<void> {
    const known = new Map(this.segments.map((segment) => [segment.name, segment]));
    const names = new Set(await listDirectory(this.directory));
    const segments: Segment[] = [];
    for (const name of names) {
      const sequence = parseSequence(name);
      if (sequence === null) continue;
      if (names.has(`${name}.gz`)) {
        await rm(this.path(name), { force: true });
        continue;
      }
      const before = known.get(name);
      const isFinal = before?.isArchived && (!this.isCopy || isCompressed(name));
      const segment = isFinal ? before : await this.#describe(name, sequence);
      if (segment !== null) segments.push(segment);
    }
    this.segments = segments.sort(compareSequence);
  }

  async #describe(name: string, sequence: number): Promise<Segment | null> {
    const stats = await lstat(this.path(name)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (!stats?.isFile()) return null;
    const { size: bytes, mtimeMs: modifiedMs, nlink } = stats;
    return { name, sequence, bytes, modifiedMs, isArchived: nlink === 1 };
  }
}

function compareSequence(a: Segment, b: Segment): number {
  return a.sequence - b.sequence;
}
