/**
 * The inline build cache, which is stored in images. `--cache-to type=inline` writes it and
 * `--cache-from` reads it.
 */

import type { SharedStep } from "../../model/image.ts";
import type { StageState } from "../../specs/dockerfile/stage-state.ts";
import type { BuildCache, CacheEntry } from "./cache.ts";

/** Wraps the build cache and records the steps that one build reads or adds. */
export class StepRecorder {
  readonly #cache: BuildCache;
  readonly #steps = new Map<string, SharedStep>();
  readonly #prefix: string;

  /** A build with a `scope` shares steps only with builds that have the same one. */
  constructor(cache: BuildCache, scope?: string) {
    this.#cache = cache;
    this.#prefix = scope === undefined ? "" : `${encodeURIComponent(scope)}/`;
  }

  lookup(key: string): CacheEntry | null {
    const entry = this.#cache.lookup(this.#prefix + key);
    if (entry !== null) this.#record(key, entry);
    return entry;
  }

  add(key: string, step: Parameters<BuildCache["add"]>[1]): void {
    this.#cache.add(this.#prefix + key, step);
    this.#record(key, step);
  }

  steps(): readonly SharedStep[] {
    return [...this.#steps.values()];
  }

  /**
   * Imports steps from an image's inline cache, skipping those whose layers are not available
   * locally.
   */
  importSteps(steps: readonly SharedStep[], layerBytes: (diffId: string) => number | null): void {
    for (const { key, diffId, createdAt, description } of steps) {
      const bytes = diffId === null ? 0 : layerBytes(diffId);
      // An image must not place a step in the cache of another scope.
      if (key.includes("/")) continue;
      if (bytes === null || this.#cache.entries().has(this.#prefix + key)) continue;
      this.#cache.add(this.#prefix + key, { diffId, bytes, createdAt, description });
    }
  }

  #record(key: string, { diffId, createdAt, description }: Omit<SharedStep, "key">): void {
    this.#steps.set(key, { key, diffId, createdAt, description });
  }
}

/**
 * Adds `steps` to the state's inline cache, except those whose layers are not part of the image.
 */
export function withInlineCache(state: StageState, steps: readonly SharedStep[]): StageState {
  const { file } = state;
  const belongsToImage = ({ diffId }: SharedStep) =>
    diffId === null || file.diffIds.includes(diffId);
  return { ...state, imageId: null, file: { ...file, buildSteps: steps.filter(belongsToImage) } };
}
