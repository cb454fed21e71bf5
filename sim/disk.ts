/**
 * A simulated disk for Raft's Storage. Each save is atomic and takes simulated time, and a crash
 * may lose saves that are in flight.
 */
import { assert } from "../src/lib/assert.ts";
import { failure } from "../src/lib/errors.ts";
import type { Entry, HardState, SavedState, Snapshot, Storage } from "../src/raft/types.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

export type SaveChange = Parameters<Storage["save"]>[0];

export interface SimDisk {
  /** Opens the Storage for one run of the process. */
  open(process: Process): Storage;
  /** Simulates a process crash. A random prefix of the unsynced writes reaches the disk. */
  crash(): void;
  /** Replaces the disk with an empty one. */
  wipe(): void;
  /** Makes the next sync fail. Its data may or may not reach the disk. */
  failNextSync(): void;
  /** Cancels a pending `failNextSync`. */
  cancelSyncFailure(): void;
  /** True if a sync has failed since the disk was last opened. */
  readonly syncFailed: boolean;
  /** The maximum duration of a save, in ms. */
  saveLatencyMsMax: number;
  /**
   * The number of wipes. Durability guarantees do not carry over from one incarnation to the next.
   */
  readonly incarnation: number;
  readonly isEmpty: boolean;
  /** Returns true if this entry, or a snapshot that covers it, is durable. */
  hasDurableEntry(index: number, term: number): boolean;
}

interface Durable {
  hardState: HardState;
  snapshot: Snapshot | null;
  entries: Entry[];
}

/**
 * Creates a disk whose saves take from 0 to `saveLatencyMsMax` milliseconds. `observe` is called when a
 * save becomes durable.
 */
export function createDisk(
  name: string,
  world: World,
  random: SimRandom,
  observe: (disk: SimDisk, change: SaveChange) => void,
): SimDisk {
  return new MemoryDisk(name, world, random, observe);
}

class MemoryDisk implements SimDisk {
  saveLatencyMsMax = 0;
  readonly #name: string;
  readonly #world: World;
  readonly #random: SimRandom;
  readonly #observe: (disk: SimDisk, change: SaveChange) => void;
  #durable: Durable = emptyDisk();
  #pending: (() => void)[] = [];
  #generation = 0;
  #incarnation = 0;
  /** The time at which the last queued operation completes. */
  #busyUntil = 0;
  #shouldFailNextSync = false;
  #failed = false;

  constructor(
    name: string,
    world: World,
    random: SimRandom,
    observe: (disk: SimDisk, change: SaveChange) => void,
  ) {
    this.#name = name;
    this.#world = world;
    this.#random = random;
    this.#observe = observe;
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  get syncFailed(): boolean {
    return this.#failed;
  }

  get isEmpty(): boolean {
    const { hardState, snapshot, entries } = this.#durable;
    return hardState.term === 0 && snapshot === null && entries.length === 0;
  }

  open(process: Process): Storage {
    this.#generation += 1;
    this.#pending = [];
    this.#busyUntil = 0;
    this.#shouldFailNextSync = false;
    this.#failed = false;
    return {
      load: async (): Promise<SavedState> => ({
        ...this.#durable,
        entries: [...this.#durable.entries],
      }),
      save: (change) => this.#enqueue(process, "save", () => this.#write(change)),
      compact: (snapshot, keepFrom) =>
        this.#enqueue(process, "compact", () => {
          // A newer snapshot has arrived from the leader in the meantime.
          if (snapshot.index <= (this.#durable.snapshot?.index ?? 0)) return;
          this.#durable.snapshot = snapshot;
          this.#durable.entries = this.#durable.entries.filter((entry) => entry.index >= keepFrom);
        }),
      close: async () => {},
    };
  }

  crash(): void {
    const waiting = this.#pending.length;
    const survivingCount = waiting === 0 || this.#failed ? 0 : this.#random.below(waiting + 1);
    for (const work of this.#pending.slice(0, survivingCount)) work();
    this.#pending = [];
    this.#generation += 1;
  }

  wipe(): void {
    this.#durable = emptyDisk();
    this.#pending = [];
    this.#generation += 1;
    this.#incarnation += 1;
  }

  failNextSync(): void {
    this.#shouldFailNextSync = true;
  }

  cancelSyncFailure(): void {
    this.#shouldFailNextSync = false;
  }

  hasDurableEntry(index: number, term: number): boolean {
    return (this.#durable.snapshot?.index ?? 0) >= index || this.#entryAt(index)?.term === term;
  }

  #entryAt(index: number): Entry | undefined {
    const first = this.#durable.entries[0];
    return first === undefined ? undefined : this.#durable.entries[index - first.index];
  }

  #write(change: SaveChange): void {
    const durable = this.#durable;
    if (change.snapshot !== null) {
      const { index, term } = change.snapshot;
      // Keep the entries after the snapshot only if the log matches it. Otherwise they belong to a
      // diverged log.
      const matchesSnapshot = this.#entryAt(index)?.term === term;
      durable.snapshot = change.snapshot;
      durable.entries = matchesSnapshot
        ? durable.entries.filter((entry) => entry.index > index)
        : [];
    }
    const first = change.entries[0];
    if (first !== undefined) {
      const base = durable.entries[0]?.index ?? first.index;
      const keep = first.index - base;
      assert(
        keep >= 0 && keep <= durable.entries.length,
        `${this.#name}: entry ${first.index} must be contiguous with the ${durable.entries.length} saved entries from index ${base}`,
      );
      durable.entries.length = keep;
      for (const entry of change.entries) durable.entries.push(entry);
    }
    if (change.hardState !== null) durable.hardState = change.hardState;
    this.#observe(this, change);
  }

  /**
   * Runs `work` after a random delay, in queue order. A crash runs a prefix of the queue and
   * discards the rest.
   */
  #enqueue(process: Process, operation: string, work: () => void): Promise<void> {
    const world = this.#world;
    const generation = this.#generation;
    return new Promise((resolve, reject) => {
      this.#pending.push(work);
      const due = Math.max(
        world.after(this.#random.between(0, this.saveLatencyMsMax)),
        this.#busyUntil,
      );
      this.#busyUntil = due;
      world.schedule(due, `${this.#name}:${operation}`, () => {
        if (generation !== this.#generation) return;
        const next = this.#pending.shift();
        assert(next === work, "disk operations complete in order");
        const fails = this.#completeOperation(work);
        const settle = fails
          ? () => reject(failure("internal", `${this.#name}: syncing: EIO`))
          : resolve;
        // The disk keeps working while the process is paused. The process receives the result when
        // it resumes.
        if (process.pausedUntil <= world.now()) settle();
        else world.schedule(world.now(), `${this.#name}:${operation}:completed`, settle, process);
      });
    });
  }

  /**
   * Runs `work` and returns true if the sync failed. If it failed, `work` may or may not have run.
   */
  #completeOperation(work: () => void): boolean {
    const isFirstFailure = this.#shouldFailNextSync && !this.#failed;
    this.#failed ||= this.#shouldFailNextSync;
    this.#shouldFailNextSync = false;
    // Skip all writes after a failed sync. The real log stops at that point, and a later save would
    // leave a gap.
    if (!this.#failed || (isFirstFailure && this.#random.chance(500))) work();
    return this.#failed;
  }
}

function emptyDisk(): Durable {
  return { hardState: { term: 0, vote: null, commit: 0 }, snapshot: null, entries: [] };
}
