/**
 * The build cache: results of earlier steps, keyed by a hash of their inputs. It is stored in
 * DATA_ROOT/images/build-cache.json.
 */

import { readChecked, writeCheckedUnsynced } from "../../io/files/checked-json.ts";
import { abbreviate } from "../../lib/abbreviate.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Digest } from "../../specs/image/content-store.ts";

/** @limit Builds: Steps in the build cache. The least recently used step is dropped. */
const stepsMax = 10_000;
/**
 * Maximum length of a stored step description, in characters. It is limited because the whole cache
 * is written after each build.
 */
const descriptionLengthMax = 1_024;

export interface CacheEntry {
  /** The layer that the step created, or null if it changed no files. */
  readonly diffId: Digest | null;
  readonly bytes: number;
  readonly createdAt: InstantMs;
  readonly lastUsedAt: InstantMs;
  readonly uses: number;
  readonly description: string;
}

export class BuildCache {
  readonly #path: string;
  readonly #clock: Pick<Clock, "now">;
  /** The entries by cache key, least recently used first. */
  #entries = new Map<string, CacheEntry>();
  #lastWrite: Promise<void> = Promise.resolve();

  constructor(path: string, clock: Pick<Clock, "now">) {
    this.#path = path;
    this.#clock = clock;
  }

  async open(log: Log): Promise<void> {
    try {
      const saved = await readChecked(this.#path);
      if (Array.isArray(saved)) this.#entries = new Map(saved as [string, CacheEntry][]);
    } catch (error) {
      // Losing the cache makes builds slower but does not affect their results.
      log.warn(
        { error: errorMessage(error) },
        "could not read the build cache; starting with an empty cache",
      );
    }
  }

  entries(): ReadonlyMap<string, CacheEntry> {
    return this.#entries;
  }

  /** Returns the cached result of a step and marks it as used. Returns null on a cache miss. */
  lookup(key: string): CacheEntry | null {
    const entry = this.#entries.get(key);
    if (entry === undefined) return null;
    this.#put(key, { ...entry, lastUsedAt: this.#clock.now(), uses: entry.uses + 1 });
    return entry;
  }

  add(key: string, step: Omit<CacheEntry, "lastUsedAt" | "uses">): void {
    const description = abbreviate(step.description, descriptionLengthMax);
    this.#put(key, { ...step, description, lastUsedAt: step.createdAt, uses: 0 });
    const [oldest] = this.#entries.keys();
    if (this.#entries.size > stepsMax && oldest !== undefined) this.#entries.delete(oldest);
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  /** Writes the cache to disk, without waiting for the device. Concurrent calls are serialized. */
  async save(): Promise<void> {
    const write = () => writeCheckedUnsynced(this.#path, [...this.#entries]);
    this.#lastWrite = this.#lastWrite.then(write, write);
    await this.#lastWrite;
  }

  #put(key: string, entry: CacheEntry): void {
    this.#entries.delete(key);
    this.#entries.set(key, entry);
  }
}
