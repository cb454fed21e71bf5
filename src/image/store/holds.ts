/** Protects the blobs and layers that operations in progress need from cleanup. */
import type { Digest } from "../../specs/image/content-store.ts";

export interface Hold {
  add(digest: Digest): void;
  digests(): readonly Digest[];
  /** From now on, the hold keeps only blobs, and ends when the image is deleted. */
  endWithImage(imageId: Digest, onEnded: () => void): void;
  release(): void;
}

interface Owner {
  readonly imageId: Digest;
  readonly onEnded: () => void;
}

export class Holds {
  readonly #held = new Map<ReadonlySet<Digest>, Owner | null>();

  begin(): Hold {
    const digests = new Set<Digest>();
    this.#held.set(digests, null);
    return {
      add: (digest) => digests.add(digest),
      digests: () => [...digests],
      endWithImage: (imageId, onEnded) => this.#held.set(digests, { imageId, onEnded }),
      release: () => this.#held.delete(digests),
    };
  }

  /** Returns true if an operation needs the image or the unpacked layer. */
  has(digest: Digest): boolean {
    for (const [digests, owner] of this.#held) if (!owner && digests.has(digest)) return true;
    return false;
  }

  hasBlob(digest: Digest): boolean {
    for (const digests of this.#held.keys()) if (digests.has(digest)) return true;
    return false;
  }

  /** Releases the holds that end with an image, and returns their digests. */
  releaseWithImage(imageId: Digest): readonly Digest[] {
    return [...this.#held].flatMap(([digests, owner]) => {
      if (owner?.imageId !== imageId) return [];
      this.#held.delete(digests);
      owner.onEnded();
      return [...digests];
    });
  }
}
