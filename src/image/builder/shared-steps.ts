/** Steps that images carry from node to node: `--cache-to type=inline` writes them, `--cache-from` reads them. */

import type { SharedStep } from "../../model/image.ts";
import type { StageState } from "../dockerfile/stage-state.ts";
import type { BuildCache, CacheEntry } from "./cache.ts";

/** The cache of a build, which keeps in mind what the build took from it and gave to it. */
export class StepRecorder {
  readonly #cache: BuildCache;
  readonly #steps = new Map<string, SharedStep>();

  constructor(cache: BuildCache) {
    this.#cache = cache;
  }

  use(key: string): CacheEntry | null {
    const found = this.#cache.use(key);
    if (found !== null) this.#record(key, found);
    return found;
  }

  add(key: string, step: Parameters<BuildCache["add"]>[1]): void {
    this.#cache.add(key, step);
    this.#record(key, step);
  }

  steps(): readonly SharedStep[] {
    return [...this.#steps.values()];
  }

  /** Takes over steps of another node whose layers are here. */
  learn(steps: readonly SharedStep[], layerBytes: (diffId: string) => number | null): void {
    for (const { key, diffId, createdAt, description } of steps) {
      const bytes = diffId === null ? 0 : layerBytes(diffId);
      if (bytes === null || this.#cache.entries().has(key)) continue;
      this.#cache.add(key, { diffId, bytes, createdAt, description });
    }
  }

  #record(key: string, { diffId, createdAt, description }: Omit<SharedStep, "key">): void {
    this.#steps.set(key, { key, diffId, createdAt, description });
  }
}

/** The state as an image that tells of those of `steps` whose layers it has. */
export function withSteps(state: StageState, steps: readonly SharedStep[]): StageState {
  const { file } = state;
  const has = ({ diffId }: SharedStep) => diffId === null || file.diffIds.includes(diffId);
  return { ...state, imageId: null, file: { ...file, buildSteps: steps.filter(has) } };
}
