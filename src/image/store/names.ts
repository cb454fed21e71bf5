/**
 * The tags and digest references of images in Docker's short form, stored in
 * DATA_ROOT/images/names.json.
 */

import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { isDiskFull } from "../../io/files/disk-full.ts";
import { failure } from "../../lib/errors.ts";
import type { Image } from "../../model/image.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import { toNameKey, toSourceTag } from "../../specs/image/retention.ts";
import { ImageOrigins } from "./origins.ts";

export class ImageNames {
  readonly origins: ImageOrigins = new ImageOrigins();
  readonly #path: string;
  /** Maps `name:tag` to an image ID. */
  #tags = new Map<string, Digest>();
  /** When a user set each of `#tags`, on this node or on the one that a copy came from. */
  #tagTimes = new Map<string, number>();
  /** Maps `name@sha256:…` to an image ID. */
  #digests = new Map<string, Digest>();
  /** The keys of `#digests` that no registry has confirmed. */
  #localDigests = new Set<string>();

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Loads the names and drops those whose image no longer exists, which a crash during removal can
   * leave behind. Files from earlier releases do not list local digests, so `looksLocal` determines
   * them.
   */
  async open(
    imageExists: (id: Digest) => boolean,
    looksLocal: (id: Digest) => boolean,
  ): Promise<void> {
    const names = checkNames(await readChecked(this.#path), this.#path);
    this.origins.load(names.origins, imageExists);
    this.#tags = new Map(names.tags.filter(([, id]) => imageExists(id)));
    this.#tagTimes = new Map(names.tagTimes?.filter(([tag]) => this.#tags.has(tag)));
    this.#digests = new Map(names.digests.filter(([, id]) => imageExists(id)));
    const local =
      names.local ?? [...this.#digests].flatMap(([name, id]) => (looksLocal(id) ? [name] : []));
    this.#localDigests = new Set(local.filter((name) => this.#digests.has(name)));
  }

  async save(): Promise<void> {
    await writeChecked(this.#path, {
      tags: [...this.#tags],
      tagTimes: [...this.#tagTimes],
      digests: [...this.#digests],
      local: [...this.#localDigests],
      origins: this.origins.toJSON(),
    });
  }

  lookUp(reference: Reference): Digest | undefined {
    return reference.digest === null
      ? this.#tags.get(familiarReference(withDefaultTag(reference)))
      : this.#digests.get(digestName(reference, reference.digest));
  }

  /**
   * Points the reference's tag at `id`, and also `digest` if it is not null. `isLocal` means that
   * the digest did not come from a registry.
   */
  set(reference: Reference, id: Digest, digest: Digest | null, isLocal = false): void {
    if (reference.tag !== null) {
      const tag = familiarReference({ ...reference, digest: null });
      if (this.#tags.get(tag) !== id) this.#tagTimes.delete(tag);
      this.#tags.set(tag, id);
    }
    if (digest === null) return;
    const name = digestName(reference, digest);
    if (!isLocal) this.#localDigests.delete(name);
    else if (!this.#digests.has(name)) this.#localDigests.add(name);
    this.#digests.set(name, id);
  }

  /**
   * Like `set`, for a change that decides what the tag means in the swarm. Its time is later than
   * any that this node knows for the tag, even if the clock is behind.
   */
  assign(
    reference: Reference,
    id: Digest,
    now: number,
    digest: Digest | null = null,
    isLocal = false,
  ): void {
    const time = Math.max(now, (this.findLastTime(reference) ?? -1) + 1);
    this.set(reference, id, digest, isLocal);
    this.setTime(familiarReference({ ...reference, digest: null }), id, time);
  }

  /** Returns the last recorded time of a tag or of its copied name, or null if there is none. */
  findLastTime(reference: Reference): number | null {
    const tag = familiarReference({ ...reference, digest: null });
    const names = [tag, toSourceTag(toNameKey(tag))];
    const times = names.flatMap((name) => this.#tagTimes.get(name) ?? []);
    return times.length === 0 ? null : Math.max(...times);
  }

  /** Does nothing unless the tag names that image. */
  setTime(tag: string, id: Digest, time: number): void {
    if (this.#tags.get(tag) === id) this.#tagTimes.set(tag, time);
  }

  /**
   * Removes a name durably, or throws and keeps it. If its image is about to be deleted, a full disk
   * is no obstacle, because `open` drops the names of deleted images.
   */
  async remove(name: string, isImageDeleted: boolean): Promise<void> {
    const tag = this.#tags.get(name);
    const time = this.#tagTimes.get(name);
    const digest = this.#digests.get(name);
    const isLocal = this.#localDigests.has(name);
    this.delete(name);
    try {
      await this.save();
    } catch (error) {
      if (isImageDeleted && isDiskFull(error)) return;
      if (tag !== undefined) this.#tags.set(name, tag);
      if (time !== undefined) this.#tagTimes.set(name, time);
      if (digest !== undefined) this.#digests.set(name, digest);
      if (isLocal) this.#localDigests.add(name);
      throw error;
    }
  }

  /** Removes a name from memory. Returns true if it existed. */
  delete(name: string): boolean {
    this.#localDigests.delete(name);
    this.#tagTimes.delete(name);
    return this.#tags.delete(name) || this.#digests.delete(name);
  }

  /** Returns the tags of a repository as `name:tag`. */
  tagsIn(reference: Reference): readonly string[] {
    const prefix = `${familiarName(reference)}:`;
    return [...this.#tags.keys()]
      .filter((name) => name.startsWith(prefix) && !name.slice(prefix.length).includes("/"))
      .sort();
  }

  getNames(id: Digest): Pick<Image, "tags" | "tagTimes" | "digests" | "localDigests"> {
    const matchingNames = (names: ReadonlyMap<string, Digest>) =>
      [...names].flatMap(([name, imageId]) => (imageId === id ? [name] : [])).sort();
    const digests = matchingNames(this.#digests);
    const localDigests = digests.filter((name) => this.#localDigests.has(name));
    const tags = matchingNames(this.#tags);
    const times = tags.flatMap((tag) => {
      const time = this.#tagTimes.get(tag);
      return time === undefined ? [] : [[tag, time] as const];
    });
    return {
      tags,
      ...(times.length > 0 && { tagTimes: Object.fromEntries(times) }),
      digests,
      ...(localDigests.length > 0 && { localDigests }),
    };
  }
}

/** Parses a reference. Returns null for an image ID, and throws if `text` is neither. */
export function referenceOrNull(text: string): Reference | null {
  return /^(?:sha256:[0-9a-f]+|[0-9a-f]{64})$/.test(text) ? null : parseReference(text);
}

function digestName(reference: Reference, digest: Digest): string {
  return `${familiarName(reference)}@${digest}`;
}

function checkNames(
  value: unknown,
  path: string,
): {
  readonly tags: readonly (readonly [string, string])[];
  readonly digests: readonly (readonly [string, string])[];
  readonly tagTimes?: readonly (readonly [string, number])[];
  readonly local: readonly string[] | null;
  readonly origins?: unknown;
} {
  if (value === null) return { tags: [], digests: [], local: [] };
  const names = value as Partial<
    Record<"tags" | "tagTimes" | "digests" | "local" | "origins", unknown>
  >;
  if (!Array.isArray(names.tags) || !Array.isArray(names.digests)) {
    throw failure("internal", `reading ${path}: it is not a valid list of image names; remove it`);
  }
  const local = Array.isArray(names.local) ? names.local : null;
  const tagTimes = Array.isArray(names.tagTimes) ? names.tagTimes : [];
  return { tags: names.tags, tagTimes, digests: names.digests, local, origins: names.origins };
}
