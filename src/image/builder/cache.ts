/** Steps of earlier builds by all that they depended on: DATA_ROOT/images/build-cache.json. */

import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { abbreviate } from "../../lib/abbreviate.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { messageOf } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Digest } from "../format/content-store.ts";

/** Steps that are remembered; then the one that was used longest ago goes. */
const stepsMax = 10_000;
/** Longest description that is kept for a step, in characters. The whole cache is written after each build. */
const descriptionLengthMax = 1_024;

export interface CacheEntry {
  /** The layer that the step made; null: it changed no file. */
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
  /** By key, the one used longest ago first. */
  #entries = new Map<string, CacheEntry>();
  #last: Promise<void> = Promise.resolve();

  constructor(path: string, clock: Pick<Clock, "now">) {
    this.#path = path;
    this.#clock = clock;
  }

  async open(log: Log): Promise<void> {
    try {
      const saved = await readChecked(this.#path);
      if (Array.isArray(saved)) this.#entries = new Map(saved as [string, CacheEntry][]);
    } catch (error) {
      // Without it builds take longer, and are right.
      log.warn({ error: messageOf(error) }, "the build cache begins anew");
    }
  }

  entries(): ReadonlyMap<string, CacheEntry> {
    return this.#entries;
  }

  /** The step's result, which counts as used; null: it is not known. */
  use(key: string): CacheEntry | null {
    const found = this.#entries.get(key);
    if (found === undefined) return null;
    this.#put(key, { ...found, lastUsedAt: this.#clock.now(), uses: found.uses + 1 });
    return found;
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

  /** Writes the steps; one writing at a time. */
  async save(): Promise<void> {
    const write = () => writeChecked(this.#path, [...this.#entries]);
    this.#last = this.#last.then(write, write);
    await this.#last;
  }

  #put(key: string, entry: CacheEntry): void {
    this.#entries.delete(key);
    this.#entries.set(key, entry);
  }
}
