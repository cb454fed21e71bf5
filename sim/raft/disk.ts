/**
 * A simulated disk for the production Raft log. Data is durable after a sync returns, and file
 * names are durable after their directory is synced. A power failure keeps a random subset of the
 * other pages. The disk can also be slow, fill up, return errors and corrupt data.
 */

import type { LogDisk, LogFile } from "../../src/io/raft-log/log-disk.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { SimRandom } from "../random.ts";
import type { EventQueue } from "./event-queue.ts";
import type { SimProcess } from "./process.ts";

/** The characteristics of a disk, chosen randomly for each seed and host. */
export interface DiskTraits {
  /** The maximum duration of an operation, in ms. */
  readonly latencyMsMax: number;
  /** The size of an atomic write, in bytes: 512 or 4096. */
  readonly pageBytes: number;
  /**
   * If true, the kernel marks lost pages as clean after a failed sync. Reads return them from the
   * cache until a power failure.
   */
  readonly lostPagesLookClean: boolean;
}
export type FailureKind = "sync" | "write" | "create" | "rename" | "directory";

/** The bytes that a write replaced, kept until the write is synced. */
interface Undo {
  readonly offset: number;
  readonly previousBytes: Uint8Array;
}
interface File {
  bytes: Uint8Array;
  /** The undo records of unsynced writes, oldest first. */
  undo: Undo[];
  /** The on-disk contents of pages that a failed sync lost but that are still in the cache. */
  lostPages: Map<number, Uint8Array>;
}
/** A directory change that has not been synced yet. */
interface NameChange {
  readonly removed: string | null;
  readonly added: readonly [string, File] | null;
}
interface Operation {
  /** Applies the complete operation. */
  readonly applyFully: () => void;
  /** Applies part of the operation, for when its process dies while it is in flight. */
  readonly applyPartially: () => void;
}

export class SimDisk {
  readonly traits: DiskTraits;
  /** The next operation of this kind fails with EIO. */
  failNext: FailureKind | null = null;
  /**
   * The maximum duration of an operation while the disk is slow, in ms. 0 means that the disk is
   * not slow.
   */
  slowMsMax = 0;
  capacityBytes: number = Number.MAX_SAFE_INTEGER;
  /** True if the disk has returned EIO to the current process. */
  failed = false;
  /** True if a file sync has failed for the current process. No later save may succeed. */
  syncFailed = false;
  isFull = false;
  syncs = 0;
  tornWrites = 0;
  lostDirectoryChanges = 0;
  readonly #eventQueue: EventQueue;
  readonly #random: SimRandom;
  #filesByName: Map<string, File> = new Map();
  #durableFilesByName: Map<string, File> = new Map();
  #nameChanges: NameChange[] = [];
  readonly #inFlight: Set<Operation> = new Set();

  constructor(eventQueue: EventQueue, random: SimRandom, traits: DiskTraits) {
    this.#eventQueue = eventQueue;
    this.#random = random;
    this.traits = traits;
  }

  get isEmpty(): boolean {
    return this.#filesByName.size === 0;
  }

  /** True if an operation is in flight, which makes a power failure most likely to lose data. */
  get busy(): boolean {
    return this.#inFlight.size > 0;
  }

  /** Attaches the disk to `process` and returns its file interface. */
  attach(process: SimProcess): LogDisk {
    assert(this.#inFlight.size === 0, "a disk is attached to one process at a time");
    this.failed = false;
    this.syncFailed = false;
    this.isFull = false;
    return {
      path: "/sim/raft",
      list: () => this.#runOperation(process, () => [...this.#filesByName.keys()]),
      read: (name) => this.#runOperation(process, () => this.#file(name).bytes.slice()),
      open: (name) =>
        this.#runOperation(process, () => this.#createFileHandle(process, this.#file(name))),
      create: (name, contents, bytes) => this.#create(process, name, contents, bytes),
      rename: (from, to) =>
        this.#runOperation(process, () => {
          this.#failIf("rename");
          const file = this.#file(from);
          this.#filesByName.delete(from);
          this.#filesByName.set(to, file);
          this.#nameChanges.push({ removed: from, added: [to, file] });
        }),
      remove: (name) =>
        this.#runOperation(process, () => {
          if (this.#filesByName.delete(name))
            this.#nameChanges.push({ removed: name, added: null });
        }),
      syncDirectory: () => {
        const before = this.#nameChanges.length;
        return this.#runOperation(process, () => {
          this.#failIf("directory");
          for (const change of this.#nameChanges.splice(0, before))
            applyNameChange(this.#durableFilesByName, change);
        });
      },
      freeBytes: () => this.#runOperation(process, () => this.#freeBytes()),
    };
  }

  /** Runs `work` as one atomic disk operation. */
  perform(process: SimProcess, work: () => void): Promise<void> {
    return this.#runOperation(process, work);
  }

  /**
   * Handles the death of the process. Each in-flight operation is applied fully, partially or not
   * at all.
   */
  kill(): void {
    for (const { applyFully, applyPartially } of this.#inFlight) {
      const outcome = this.#random.below(4);
      if (outcome < 2) applyPartially();
      else if (outcome === 2) runIgnoringDiskErrors(applyFully);
    }
    this.#inFlight.clear();
    if (this.traits.lostPagesLookClean) return;
    for (const file of this.#filesByName.values()) evictLostPages(file, this.traits.pageBytes);
  }

  /** Simulates a power loss. A random subset of the unsynced changes survives. */
  powerOff(): void {
    this.kill();
    for (const change of this.#nameChanges) {
      if (this.#random.chance(500)) applyNameChange(this.#durableFilesByName, change);
      else this.lostDirectoryChanges += 1;
    }
    this.#nameChanges = [];
    this.#filesByName = new Map(this.#durableFilesByName);
    for (const file of new Set(this.#filesByName.values())) this.#losePages(file);
  }

  /** Replaces the disk with an empty one. */
  replace(): void {
    this.#inFlight.clear();
    this.#filesByName.clear();
    this.#durableFilesByName.clear();
    this.#nameChanges = [];
    this.failNext = null;
    this.capacityBytes = Number.MAX_SAFE_INTEGER;
  }

  /** Limits the capacity so that only `bytes` remain free. */
  fill(bytes: number): void {
    let used = 0;
    for (const file of this.#filesByName.values()) used += file.bytes.length;
    this.capacityBytes = used + bytes;
  }

  /**
   * Flips one bit in a segment or snapshot file. Returns its location and an undo function, which
   * is valid only while no process is running. Returns null if there is no data.
   */
  flipRandomBit(): {
    readonly name: string;
    readonly offset: number;
    readonly undo: () => void;
  } | null {
    const names = [...this.#filesByName.keys()].filter((name) => /^(segment|snapshot)-/.test(name));
    if (names.length === 0) return null;
    const name = this.#random.pick(names.sort());
    const { bytes } = this.#file(name);
    let used = bytes.length;
    while (used > 0 && bytes[used - 1] === 0) used -= 1;
    if (used === 0) return null;
    // Round up to the 8-byte record boundary, so that the random choice does not depend on the last
    // byte of an encrypted record.
    used = Math.min(bytes.length, Math.ceil(used / 8) * 8);
    const offset = this.#random.below(used);
    const bit = 1 << this.#random.below(8);
    const flip = (): void => {
      bytes[offset] = (bytes[offset] ?? 0) ^ bit;
    };
    flip();
    return { name, offset, undo: flip };
  }

  /** Returns a read-only view without delays, for use by checkers. */
  view(): LogDisk {
    const refuse = (): Promise<never> => Promise.reject(new Error("the view is read-only"));
    return {
      path: "/sim/raft",
      list: async () => [...this.#filesByName.keys()],
      read: async (name) => this.#file(name).bytes.slice(),
      open: refuse,
      create: refuse,
      rename: refuse,
      remove: refuse,
      syncDirectory: refuse,
      freeBytes: async () => this.#freeBytes(),
    };
  }

  #createFileHandle(process: SimProcess, file: File): LogFile {
    return {
      write: (bytes, offset) => {
        if (!process.alive) return;
        this.#failIf("write");
        if (offset + bytes.length > file.bytes.length) this.#grow(file, offset + bytes.length);
        file.undo.push({ offset, previousBytes: file.bytes.slice(offset, offset + bytes.length) });
        file.bytes.set(bytes, offset);
      },
      sync: () => {
        const written = file.undo.length;
        return this.#runOperation(process, () => this.#sync(file, written));
      },
      canSyncInline: () => process.alive && this.slowMsMax === 0 && this.#random.chance(500),
      syncNow: () => this.#sync(file, file.undo.length),
      close: () => this.#runOperation(process, () => {}),
    };
  }

  /** Makes the first `written` writes durable. */
  #sync(file: File, written: number): void {
    this.syncs += 1;
    if (this.failNext === "sync") {
      this.syncFailed = true;
      this.#loseWrites(file);
    }
    this.#failIf("sync");
    if (file.lostPages.size > 0) this.#clearLostPages(file, written);
    if (written === file.undo.length) file.undo.length = 0;
    else file.undo.splice(0, written);
  }

  #create(process: SimProcess, name: string, contents: Uint8Array, bytes: number): Promise<void> {
    const size = Math.max(bytes, contents.length);
    const file: File = { bytes: new Uint8Array(0), undo: [], lostPages: new Map() };
    const previousBytes = this.#filesByName.get(name)?.bytes.length ?? 0;
    const fits = size <= this.#freeBytes() + previousBytes;
    if (fits) {
      this.#filesByName.set(name, file);
      this.#nameChanges.push({ removed: null, added: [name, file] });
    }
    const write = (length: number): void => {
      file.bytes = new Uint8Array(length);
      file.bytes.set(contents.subarray(0, length));
    };
    return this.#runOperation(
      process,
      () => {
        this.#failIf("create");
        if (!fits) {
          this.isFull = true;
          throw systemError("ENOSPC", "no space left on device");
        }
        write(size);
      },
      () => {
        if (!fits) return;
        write(this.#random.below(size + 1));
        file.undo.push({ offset: 0, previousBytes: new Uint8Array(file.bytes.length) });
      },
    );
  }

  #runOperation<T>(
    process: SimProcess,
    applyFully: () => T,
    applyPartially: () => void = () => {},
  ): Promise<T> {
    // Requests from a dead process never reach the disk.
    if (!process.alive) return new Promise(() => {});
    return new Promise((resolve, reject) => {
      const operation: Operation = { applyFully, applyPartially };
      this.#inFlight.add(operation);
      const latencyMsMax = this.slowMsMax > 0 ? this.slowMsMax : this.traits.latencyMsMax;
      this.#eventQueue.after(this.#random.below(latencyMsMax + 1), () => {
        if (!this.#inFlight.delete(operation)) return;
        try {
          const result = applyFully();
          process.deliver(() => {
            this.#eventQueue.requestMicrotaskFlush();
            resolve(result);
          });
        } catch (error) {
          process.deliver(() => {
            this.#eventQueue.requestMicrotaskFlush();
            reject(error);
          });
        }
      });
    });
  }

  #failIf(kind: FailureKind): void {
    if (this.failNext !== kind) return;
    this.failNext = null;
    this.failed = true;
    throw systemError("EIO", "input/output error");
  }

  #file(name: string): File {
    const file = this.#filesByName.get(name);
    if (file === undefined) throw systemError("ENOENT", `no such file: ${name}`);
    return file;
  }

  #freeBytes(): number {
    if (this.capacityBytes === Number.MAX_SAFE_INTEGER) return this.capacityBytes;
    let used = 0;
    for (const file of this.#filesByName.values()) used += file.bytes.length;
    return Math.max(0, this.capacityBytes - used);
  }

  #grow(file: File, length: number): void {
    if (length - file.bytes.length > this.#freeBytes()) {
      this.isFull = true;
      throw systemError("ENOSPC", "no space left on device");
    }
    const grown = new Uint8Array(length);
    grown.set(file.bytes);
    file.bytes = grown;
  }

  /** Keeps a random prefix of the unsynced writes to each page, and reverts the rest. */
  #losePages(file: File): void {
    const { pageBytes } = this.traits;
    const pages = new Map<number, Undo[]>();
    for (const undo of file.undo) {
      for (const page of affectedPages(undo, pageBytes)) {
        const list = pages.get(page);
        if (list === undefined) pages.set(page, [undo]);
        else list.push(undo);
      }
    }
    for (const [page, undos] of pages) {
      const kept = this.#random.below(undos.length + 1);
      if (kept < undos.length) this.tornWrites += 1;
      for (let index = undos.length - 1; index >= kept; index -= 1) {
        revertWrite(
          file,
          present(undos[index], "an undo record"),
          page * pageBytes,
          (page + 1) * pageBytes,
        );
      }
      // A rewritten page is written to disk in full.
      if (kept > 0) file.lostPages.delete(page);
    }
    evictLostPages(file, pageBytes);
    file.undo = [];
  }

  /**
   * Simulates a failed sync. Each dirty page either reaches the disk or keeps its previous on-disk
   * contents.
   */
  #loseWrites(file: File): void {
    const { pageBytes } = this.traits;
    const pages = new Set<number>();
    for (const undo of file.undo)
      for (const page of affectedPages(undo, pageBytes)) pages.add(page);
    for (const page of pages) {
      if (this.#random.chance(500)) {
        file.lostPages.delete(page);
        continue;
      }
      if (file.lostPages.has(page)) continue;
      const start = page * pageBytes;
      const before: File = { bytes: file.bytes.slice(), undo: [], lostPages: new Map() };
      for (let index = file.undo.length - 1; index >= 0; index -= 1) {
        revertWrite(before, present(file.undo[index], "an undo record"), start, start + pageBytes);
      }
      file.lostPages.set(page, before.bytes.slice(start, start + pageBytes));
    }
    file.undo = [];
  }

  #clearLostPages(file: File, written: number): void {
    for (const undo of file.undo.slice(0, written)) {
      for (const page of affectedPages(undo, this.traits.pageBytes)) file.lostPages.delete(page);
    }
  }
}

/** Creates an error that resembles a system call error. */
function systemError(code: string, message: string): Error {
  return Object.assign(new Error(`${code}: ${message}`), { code });
}

function runIgnoringDiskErrors(work: () => void): void {
  try {
    work();
  } catch (error) {
    // Ignore the disk error, because the process that would receive it is dead.
    assert(error instanceof Error && "code" in error, "only disk errors are expected here");
  }
}

function applyNameChange(names: Map<string, File>, { removed, added }: NameChange): void {
  if (removed !== null) names.delete(removed);
  if (added !== null) names.set(added[0], added[1]);
}

function affectedPages({ offset, previousBytes }: Undo, pageBytes: number): number[] {
  const pages: number[] = [];
  const last = Math.floor((offset + Math.max(1, previousBytes.length) - 1) / pageBytes);
  for (let page = Math.floor(offset / pageBytes); page <= last; page += 1) pages.push(page);
  return pages;
}

/** Reverts the part of a write that lies between two offsets. */
function revertWrite(file: File, { offset, previousBytes }: Undo, from: number, to: number): void {
  const start = Math.max(offset, from);
  const end = Math.min(offset + previousBytes.length, to, file.bytes.length);
  if (start < end) file.bytes.set(previousBytes.subarray(start - offset, end - offset), start);
}

/** Evicts lost pages from the cache, so that reads return the on-disk contents. */
function evictLostPages(file: File, pageBytes: number): void {
  for (const [page, bytes] of file.lostPages) file.bytes.set(bytes, page * pageBytes);
  file.lostPages.clear();
}
