/** An in-memory Storage. Every save is atomic and immediately durable. */
import { assert } from "../../lib/assert.ts";
import { EMPTY_STATE } from "../bootstrap.ts";
import type { Ready, SavedState, Snapshot, Storage } from "../types.ts";

/** The synchronous implementation, for test clusters that do not use promises. */
export class MemoryDisk {
  #state: SavedState;

  constructor(state: SavedState = EMPTY_STATE) {
    this.#state = state;
  }

  get state(): SavedState {
    return this.#state;
  }

  save(change: Pick<Ready, "hardState" | "entries" | "snapshot">): void {
    const saved = change.snapshot === null ? this.#state.entries : [];
    const first = change.entries[0];
    const kept =
      first === undefined
        ? saved
        : saved.slice(0, Math.max(0, first.index - (saved[0] ?? first).index));
    let last = kept.at(-1);
    for (const entry of change.entries) {
      assert(last === undefined || entry.index === last.index + 1, "saved entries have no gaps");
      last = entry;
    }
    const entries = first === undefined ? kept : [...kept, ...change.entries];
    this.#state = {
      hardState: change.hardState ?? this.#state.hardState,
      snapshot: change.snapshot ?? this.#state.snapshot,
      entries,
    };
  }

  compact(snapshot: Snapshot, keepFrom: number): void {
    // A newer snapshot arrived from the leader in the meantime.
    if (this.#state.snapshot !== null && snapshot.index <= this.#state.snapshot.index) return;
    const entries = this.#state.entries.filter((entry) => entry.index >= keepFrom);
    this.#state = { ...this.#state, snapshot, entries };
  }
}

/** Wraps a MemoryDisk in the Storage interface. */
export function memoryStorage(disk: MemoryDisk = new MemoryDisk()): Storage {
  return {
    load: async () => disk.state,
    save: async (change) => disk.save(change),
    compact: async (snapshot, keepFrom) => disk.compact(snapshot, keepFrom),
    close: async () => {},
  };
}
