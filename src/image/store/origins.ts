/** Remembers which images Shoal may remove. The origins are stored with the images' names. */
import type { InstantMs } from "../../lib/clock.ts";
import type { ImageOrigin } from "../../specs/image/collectable-images.ts";
import type { Digest } from "../../specs/image/content-store.ts";

export interface OriginRecord {
  readonly origin: ImageOrigin;
  readonly usedAt: InstantMs;
}

export class ImageOrigins {
  readonly #records = new Map<Digest, OriginRecord>();

  /** An earlier release drops the origins when it writes the names, so its users' images stay safe. */
  load(stored: unknown, imageExists: (id: Digest) => boolean): void {
    if (!Array.isArray(stored)) return;
    for (const [id, record] of stored as readonly [Digest, OriginRecord][]) {
      if (imageExists(id)) this.#records.set(id, record);
    }
  }

  toJSON(): unknown {
    return [...this.#records];
  }

  get(id: Digest): OriginRecord | undefined {
    return this.#records.get(id);
  }

  set(id: Digest, origin: ImageOrigin, usedAt: InstantMs): void {
    this.#records.set(id, { origin, usedAt });
  }

  delete(id: Digest): void {
    this.#records.delete(id);
  }

  /** Records that a user has pulled, loaded, built or tagged the image. */
  giveToUser(id: Digest, isTagged: boolean): void {
    const record = this.#records.get(id);
    if (record === undefined || record.origin === "cache" || !isTagged) this.#records.delete(id);
    else this.set(id, "deployed", record.usedAt);
  }

  /** Records a new image that was fetched for a task. Its tag may have belonged to `replacedId`. */
  addFetched(id: Digest, replacedId: Digest | undefined, now: InstantMs): void {
    const hasUsersTag = replacedId !== undefined && this.get(replacedId)?.origin !== "fetched";
    this.set(id, hasUsersTag ? "deployed" : "fetched", now);
  }
}
