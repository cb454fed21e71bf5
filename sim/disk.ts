/** A simulated disk for Raft's Storage: each save takes its time, is whole or not there, and a crash loses what was under way. */
import { assert } from "../src/lib/assert.ts";
import { failure } from "../src/lib/errors.ts";
import type { Entry, HardState, SavedState, Snapshot, Storage } from "../src/raft/types.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

export type SaveChange = Parameters<Storage["save"]>[0];

export interface SimDisk {
  /** The Storage of one life of the process. */
  open(process: Process): Storage;
  /** The process died: of what was not synced yet, any prefix may have reached the disk. */
  crash(): void;
  /** A new disk in place of the old one. */
  wipe(): void;
  /** The next sync fails; what it was to save may have reached the disk or not. */
  failNextSync(): void;
  /** The next sync is well again. */
  forgive(): void;
  /** A sync of this life failed. */
  readonly syncFailed: boolean;
  /** Every save takes so long at most, in ms. */
  slowMsMax: number;
  /** Counts wipes: what one disk promised, another did not. */
  readonly incarnation: number;
  readonly isEmpty: boolean;
  /** Has this entry, or a snapshot that covers it, safe from crashes. */
  holds(index: number, term: number): boolean;
}

interface Durable {
  hardState: HardState;
  snapshot: Snapshot | null;
  entries: Entry[];
}

/** A disk whose saves take from 0 to `slowMsMax` milliseconds; `observe` is told of each save when it is durable. */
export function createDisk(
  name: string,
  world: World,
  random: SimRandom,
  observe: (disk: SimDisk, change: SaveChange) => void,
): SimDisk {
  return new OneDisk(name, world, random, observe);
}

class OneDisk implements SimDisk {
  slowMsMax = 0;
  readonly #name: string;
  readonly #world: World;
  readonly #random: SimRandom;
  readonly #observe: (disk: SimDisk, change: SaveChange) => void;
  #durable: Durable = emptyDisk();
  #pending: (() => void)[] = [];
  #life = 0;
  #incarnation = 0;
  /** When the last thing that it was asked to do will be done. */
  #busyUntil = 0;
  #failing = false;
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
    this.#life += 1;
    this.#pending = [];
    this.#busyUntil = 0;
    this.#failing = false;
    this.#failed = false;
    return {
      load: async (): Promise<SavedState> => ({
        ...this.#durable,
        entries: [...this.#durable.entries],
      }),
      save: (change) => this.#later(process, "save", () => this.#write(change)),
      compact: (snapshot, keepFrom) =>
        this.#later(process, "compact", () => {
          // A newer one came from the leader meanwhile.
          if (snapshot.index <= (this.#durable.snapshot?.index ?? 0)) return;
          this.#durable.snapshot = snapshot;
          this.#durable.entries = this.#durable.entries.filter((entry) => entry.index >= keepFrom);
        }),
      close: async () => {},
    };
  }

  crash(): void {
    const waiting = this.#pending.length;
    const reached = waiting === 0 || this.#failed ? 0 : this.#random.below(waiting + 1);
    for (const work of this.#pending.slice(0, reached)) work();
    this.#pending = [];
    this.#life += 1;
  }

  wipe(): void {
    this.#durable = emptyDisk();
    this.#pending = [];
    this.#life += 1;
    this.#incarnation += 1;
  }

  failNextSync(): void {
    this.#failing = true;
  }

  forgive(): void {
    this.#failing = false;
  }

  holds(index: number, term: number): boolean {
    return (this.#durable.snapshot?.index ?? 0) >= index || this.#at(index)?.term === term;
  }

  #at(index: number): Entry | undefined {
    const first = this.#durable.entries[0];
    return first === undefined ? undefined : this.#durable.entries[index - first.index];
  }

  #write(change: SaveChange): void {
    const durable = this.#durable;
    if (change.snapshot !== null) {
      const { index, term } = change.snapshot;
      // Entries behind the snapshot stay if they follow it; others are of a log that lost.
      const follows = this.#at(index)?.term === term;
      durable.snapshot = change.snapshot;
      durable.entries = follows ? durable.entries.filter((entry) => entry.index > index) : [];
    }
    const first = change.entries[0];
    if (first !== undefined) {
      const base = durable.entries[0]?.index ?? first.index;
      const keep = first.index - base;
      assert(
        keep >= 0 && keep <= durable.entries.length,
        `${this.#name}: entry ${first.index} follows what is saved, ${base} and ${durable.entries.length} more`,
      );
      durable.entries.length = keep;
      for (const entry of change.entries) durable.entries.push(entry);
    }
    if (change.hardState !== null) durable.hardState = change.hardState;
    this.#observe(this, change);
  }

  /** Does `work` after a while, in order; a crash may do some of it and forgets the rest. */
  #later(process: Process, what: string, work: () => void): Promise<void> {
    const world = this.#world;
    const life = this.#life;
    return new Promise((resolve, reject) => {
      this.#pending.push(work);
      const due = Math.max(world.after(this.#random.between(0, this.slowMsMax)), this.#busyUntil);
      this.#busyUntil = due;
      world.schedule(due, `${this.#name}:${what}`, () => {
        if (life !== this.#life) return;
        const next = this.#pending.shift();
        assert(next === work, "a disk does one thing after the other");
        const fails = this.#finish(work);
        const settle = fails
          ? () => reject(failure("internal", `${this.#name}: syncing: EIO`))
          : resolve;
        // The disk goes on while its process is held up, which hears of it afterwards.
        if (process.pausedUntil <= world.now()) settle();
        else world.schedule(world.now(), `${this.#name}:${what}:heard`, settle, process);
      });
    });
  }

  /** Does `work`, unless its sync fails: then perhaps. Returns whether it failed. */
  #finish(work: () => void): boolean {
    const isFirst = this.#failing && !this.#failed;
    this.#failed ||= this.#failing;
    this.#failing = false;
    // Writes after a failed sync are not done: the log gives up, and a later save without it would leave a gap.
    if (!this.#failed || (isFirst && this.#random.chance(500))) work();
    return this.#failed;
  }
}

function emptyDisk(): Durable {
  return { hardState: { term: 0, vote: null, commit: 0 }, snapshot: null, entries: [] };
}
