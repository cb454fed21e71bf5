/**
 * The file operations that the Raft log needs on one flat directory, and their implementation with
 * Node.js.
 */
import { close, constants, fsync, open, writeSync } from "node:fs";
import { open as openHandle, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { usableBytes } from "../files/disk-full.ts";
import { makeDirectories } from "../files/make-directories.ts";
import { OnDemandSync } from "./sync/on-demand-sync.ts";
import type { SyncThread } from "./sync/sync-thread.ts";

/** An open file that is written at explicit offsets. */
export interface LogFile {
  /**
   * Writes the bytes synchronously to the operating system and keeps no reference to them. They are
   * durable only after `sync`. Throws the system error.
   */
  write(bytes: Uint8Array, offset: number): void;
  /**
   * Resolves when all written data is on the device. If it rejects with a system error, the state
   * of that data is unknown. If `mayBlock` is true, the event loop may be blocked briefly while
   * waiting (see sync-thread.ts).
   */
  sync(mayBlock?: boolean): Promise<void>;
  /**
   * Returns true if `syncNow` may be called: no sync is in flight, and the device has been
   * consistently fast (see sync-pace.ts).
   */
  canSyncInline(): boolean;
  /** Like `sync`, but blocks the event loop until it finishes. Throws the system error. */
  syncNow(): void;
  close(): Promise<void>;
}

/**
 * One directory on a device. Creating, renaming or removing a file is durable only after
 * `syncDirectory`.
 */
export interface LogDisk {
  /** The directory's path, for use in messages. */
  readonly path: string;
  list(): Promise<string[]>;
  read(name: string): Promise<Uint8Array>;
  open(name: string): Promise<LogFile>;
  /**
   * Creates or replaces a file of `bytes` bytes that starts with `contents`. The whole file is
   * allocated, written and synced. An existing file keeps its blocks, so that no other process can
   * take them.
   */
  create(name: string, contents: Uint8Array, bytes: number): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  syncDirectory(): Promise<void>;
  /** Returns the space that is available to an unprivileged writer for new files. */
  freeBytes(): Promise<number>;
}

/** A LogDisk on the local file system. */
export interface OpenLogDisk extends LogDisk {
  /** Stops the disk's sync thread. Its files must already be closed. */
  close(): Promise<void>;
}

/** Zeros are written in chunks of this size, so that no write occupies the thread pool for long. */
const ZERO_BYTES = 1024 * 1024;
/** The maximum size of one read or write of a snapshot. */
const TRANSFER_BYTES_MAX = 64 * 1024 * 1024;

const openFd = promisify(open);
const closeFd = promisify(close);
const fsyncFd = promisify(fsync);

/** Opens the directory `path`, creating it if necessary. */
export async function openLogDisk(path: string): Promise<OpenLogDisk> {
  const firstCreated = await makeDirectories(path, 0o700);
  // Sync the parent to make the new directory durable.
  if (firstCreated !== undefined) await syncDirectoryAt(dirname(firstCreated));
  const filePath = (name: string): string => join(path, name);
  const syncs = new OnDemandSync();
  return {
    path,
    close: () => syncs.close(),
    list: () => readdir(path),
    read: (name) => readAll(filePath(name)),
    open: async (name) => createLogFile(await openFd(filePath(name), "r+"), syncs),
    create: async (name, contents, bytes) => {
      const file = await openHandle(filePath(name), constants.O_WRONLY | constants.O_CREAT, 0o600);
      try {
        await writeAll(file, contents, 0);
        const zeros = new Uint8Array(ZERO_BYTES);
        for (let offset = contents.length; offset < bytes; offset += ZERO_BYTES) {
          const chunk = zeros.subarray(0, Math.min(ZERO_BYTES, bytes - offset));
          await writeAll(file, chunk, offset);
        }
        await file.truncate(Math.max(bytes, contents.length));
        await file.sync();
      } finally {
        await file.close();
      }
    },
    rename: (from, to) => rename(filePath(from), filePath(to)),
    remove: (name) => rm(filePath(name), { force: true }),
    syncDirectory: () => syncDirectoryAt(path),
    freeBytes: () => usableBytes(path),
  };
}

async function syncDirectoryAt(path: string): Promise<void> {
  const fd = await openFd(path, "r");
  try {
    await fsyncFd(fd);
  } finally {
    await closeFd(fd);
  }
}

function createLogFile(fd: number, syncs: SyncThread): LogFile {
  return {
    write: (bytes, offset) => {
      for (let written = 0; written < bytes.length;) {
        written += writeSync(fd, bytes, written, bytes.length - written, offset + written);
      }
    },
    sync: (mayBlock) => syncs.sync(fd, mayBlock),
    canSyncInline: () => syncs.canSyncInline(),
    syncNow: () => syncs.syncNow(fd),
    close: () => closeFd(fd),
  };
}

/** Reads a whole file. `readFile` would refuse a snapshot of 2 GiB. */
async function readAll(path: string): Promise<Uint8Array> {
  const file = await openHandle(path, "r");
  try {
    const bytes = new Uint8Array((await file.stat()).size);
    let offset = 0;
    while (offset < bytes.length) {
      const length = Math.min(bytes.length - offset, TRANSFER_BYTES_MAX);
      const { bytesRead } = await file.read(bytes, offset, length, offset);
      if (bytesRead === 0) break;
      offset += bytesRead;
    }
    return bytes.subarray(0, offset);
  } finally {
    await file.close();
  }
}

/** Writes all bytes. On a full disk, a write can be short before the next one fails. */
async function writeAll(
  file: Awaited<ReturnType<typeof openHandle>>,
  bytes: Uint8Array,
  offset: number,
): Promise<void> {
  for (let written = 0; written < bytes.length;) {
    const { bytesWritten } = await file.write(
      bytes,
      written,
      Math.min(bytes.length - written, TRANSFER_BYTES_MAX),
      offset + written,
    );
    written += bytesWritten;
  }
}
