/**
 * An in-memory LogDisk for tests. It can lose unsynced data and directory changes, inject failures
 * and run out of space.
 */
import type { LogDisk } from "../raft-log/log-disk.ts";

/** The atomic unit of a write. It is small so that even a small record can be torn. */
const SECTOR_BYTES = 16;

interface MemoryFile {
  bytes: Uint8Array;
  /** The bytes that the device holds. */
  synced: Uint8Array;
  /**
   * The sectors written since the last sync. As in Linux, they are marked clean even if the sync
   * fails.
   */
  readonly dirty: Set<number>;
}
/** A change to the directory that has not been synced yet. */
interface NameChange {
  readonly removed: string | null;
  readonly created: readonly [string, MemoryFile] | null;
}

export class MemoryLogDisk implements LogDisk {
  readonly path = "/memory/raft";
  readonly files: Map<string, MemoryFile> = new Map();
  capacityBytes: number = Number.MAX_SAFE_INTEGER;
  /** The error that the next file sync throws. */
  failNextSync: Error | null = null;
  /** Called after every change to the disk. */
  onChange: (() => void) | null = null;
  /** Awaited before a file sync takes effect, so that saves can queue up behind it. */
  beforeSync: (() => Promise<void>) | null = null;
  /** Whether its files report that they may be synced on the event loop. */
  canSyncInline = false;
  syncs = 0;
  writes = 0;
  #durableNames: Map<string, MemoryFile> = new Map();
  #nameChanges: NameChange[] = [];

  /**
   * Returns a copy of the disk after a power failure. `survives` selects, by index, the unsynced
   * directory changes that persist. `reached` selects the unsynced sectors that reached the device.
   */
  afterPowerLoss(
    survives: (change: number) => boolean = () => false,
    reached: (sector: number) => boolean = () => false,
  ): MemoryLogDisk {
    const names = new Map(this.#durableNames);
    for (const [position, { removed, created }] of this.#nameChanges.entries()) {
      if (!survives(position)) continue;
      if (removed !== null) names.delete(removed);
      if (created !== null) names.set(...created);
    }
    const disk = new MemoryLogDisk();
    for (const [name, { bytes, synced }] of names) {
      const persisted = synced.slice();
      for (let position = 0; position < persisted.length; position += SECTOR_BYTES) {
        if (reached(position / SECTOR_BYTES))
          persisted.set(bytes.subarray(position, position + SECTOR_BYTES), position);
      }
      disk.put(name, persisted);
    }
    return disk;
  }

  copy(): MemoryLogDisk {
    const disk = new MemoryLogDisk();
    for (const [name, file] of this.files) disk.put(name, file.bytes.slice());
    return disk;
  }

  put(name: string, bytes: Uint8Array): void {
    const file = { bytes, synced: bytes.slice(), dirty: new Set<number>() };
    this.files.set(name, file);
    this.#durableNames.set(name, file);
  }

  get(name: string): Uint8Array {
    return this.#file(name).bytes;
  }

  #file(name: string): MemoryFile {
    const file = this.files.get(name);
    if (file === undefined) throw systemError("ENOENT", `no such file: ${name}`);
    return file;
  }

  async #sync(file: MemoryFile): Promise<void> {
    await this.beforeSync?.();
    this.#syncNow(file);
  }

  #syncNow(file: MemoryFile): void {
    this.syncs += 1;
    const error = this.failNextSync;
    this.failNextSync = null;
    const dirty = [...file.dirty];
    file.dirty.clear();
    if (error !== null) throw error;
    if (file.synced.length < file.bytes.length) {
      const grown = new Uint8Array(file.bytes.length);
      grown.set(file.synced);
      file.synced = grown;
    }
    for (const sector of dirty) {
      const position = sector * SECTOR_BYTES;
      file.synced.set(file.bytes.subarray(position, position + SECTOR_BYTES), position);
    }
    this.onChange?.();
  }

  async list(): Promise<string[]> {
    return [...this.files.keys()];
  }
  async read(name: string): Promise<Uint8Array> {
    return this.#file(name).bytes.slice();
  }
  async open(name: string): ReturnType<LogDisk["open"]> {
    const file = this.#file(name);
    return {
      write: (bytes, offset) => {
        this.writes += 1;
        if (offset + bytes.length > file.bytes.length) {
          const grown = new Uint8Array(offset + bytes.length);
          grown.set(file.bytes);
          file.bytes = grown;
        }
        file.bytes.set(bytes, offset);
        const end = offset + bytes.length;
        for (
          let position = Math.floor(offset / SECTOR_BYTES);
          position * SECTOR_BYTES < end;
          position += 1
        ) {
          file.dirty.add(position);
        }
        this.onChange?.();
      },
      sync: () => this.#sync(file),
      canSyncInline: () => this.canSyncInline,
      syncNow: () => this.#syncNow(file),
      close: async () => {},
    };
  }
  async create(name: string, contents: Uint8Array, bytes: number): Promise<void> {
    const previousSize = this.files.get(name)?.bytes.length ?? 0;
    if (bytes > previousSize + (await this.freeBytes()))
      throw systemError("ENOSPC", "no space left on device");
    const data = new Uint8Array(Math.max(bytes, contents.length));
    data.set(contents);
    const file = { bytes: data, synced: data.slice(), dirty: new Set<number>() };
    this.files.set(name, file);
    this.#recordChange({ removed: null, created: [name, file] });
  }
  async rename(from: string, to: string): Promise<void> {
    const file = this.#file(from);
    this.files.set(to, file);
    this.files.delete(from);
    this.#recordChange({ removed: from, created: [to, file] });
  }
  async remove(name: string): Promise<void> {
    this.files.delete(name);
    this.#recordChange({ removed: name, created: null });
  }
  async syncDirectory(): Promise<void> {
    this.#durableNames = new Map(this.files);
    this.#nameChanges = [];
    this.onChange?.();
  }
  async freeBytes(): Promise<number> {
    let used = 0;
    for (const file of this.files.values()) used += file.bytes.length;
    return Math.max(0, this.capacityBytes - used);
  }
  #recordChange(change: NameChange): void {
    this.#nameChanges.push(change);
    this.onChange?.();
  }
}

/** Creates an error like those that system calls produce. */
export function systemError(code: string, message: string): Error {
  return Object.assign(new Error(`${code}: ${message}`), { code });
}
