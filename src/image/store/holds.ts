/** Protects the blobs and layers that operations in progress need from cleanup. */
import type { Digest } from "../../specs/image/content-store.ts";

export interface Hold {
  add(digest: Digest): void;
  digests(): readonly Digest[];
  release(): void;
}

export class Holds {
  readonly #held = new Set<ReadonlySet<Digest>>();

  begin(): Hold {
    const digests = new Set<Digest>();
    this.#held.add(digests);
    return {
      add: (digest) => digests.add(digest),
      digests: () => [...digests],
      release: () => this.#held.delete(digests),
    };
  }

  has(digest: Digest): boolean {
    for (const digests of this.#held) if (digests.has(digest)) return true;
    return false;
  }
}
