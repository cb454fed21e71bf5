/** Names of images, DATA_ROOT/images/names.json: tags and digests, as docker prints them. */

import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { failure } from "../../lib/errors.ts";
import type { Image } from "../../model/image.ts";
import type { Digest } from "../format/content-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../format/reference.ts";

export class ImageNames {
  readonly #path: string;
  /** `name:tag` -> image id. */
  #tags = new Map<string, Digest>();
  /** `name@sha256:…` -> image id. */
  #digests = new Map<string, Digest>();
  /** The keys of `#digests` that no registry has confirmed. */
  #local = new Set<string>();

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Drops names whose image is not `known`, which a crash during a removal leaves behind. Files of earlier releases
   * do not list local digests; for them, `looksLocal` decides.
   */
  async open(known: (id: Digest) => boolean, looksLocal: (id: Digest) => boolean): Promise<void> {
    const names = checkNames(await readChecked(this.#path), this.#path);
    this.#tags = new Map(names.tags.filter(([, id]) => known(id)));
    this.#digests = new Map(names.digests.filter(([, id]) => known(id)));
    const local =
      names.local ?? [...this.#digests].flatMap(([name, id]) => (looksLocal(id) ? [name] : []));
    this.#local = new Set(local.filter((name) => this.#digests.has(name)));
  }

  async save(): Promise<void> {
    await writeChecked(this.#path, {
      tags: [...this.#tags],
      digests: [...this.#digests],
      local: [...this.#local],
    });
  }

  lookUp(reference: Reference): Digest | undefined {
    return reference.digest === null
      ? this.#tags.get(familiarReference(withDefaultTag(reference)))
      : this.#digests.get(digestName(reference, reference.digest));
  }

  /** Names `id` by the reference's tag, and by `digest` when its manifest is known. `isLocal` means that the digest did not come from a registry. */
  set(reference: Reference, id: Digest, digest: Digest | null, isLocal = false): void {
    if (reference.tag !== null)
      this.#tags.set(familiarReference({ ...reference, digest: null }), id);
    if (digest === null) return;
    const name = digestName(reference, digest);
    if (!isLocal) this.#local.delete(name);
    else if (!this.#digests.has(name)) this.#local.add(name);
    this.#digests.set(name, id);
  }

  /** True when the name was there. */
  delete(name: string): boolean {
    this.#local.delete(name);
    return this.#tags.delete(name) || this.#digests.delete(name);
  }

  /** The tags of a repository, as whole names. */
  tagsIn(reference: Reference): readonly string[] {
    const start = `${familiarName(reference)}:`;
    return [...this.#tags.keys()]
      .filter((name) => name.startsWith(start) && !name.slice(start.length).includes("/"))
      .sort();
  }

  of(id: Digest): Pick<Image, "tags" | "digests" | "localDigests"> {
    const ofId = (names: ReadonlyMap<string, Digest>) =>
      [...names].flatMap(([name, to]) => (to === id ? [name] : [])).sort();
    const digests = ofId(this.#digests);
    const localDigests = digests.filter((name) => this.#local.has(name));
    return { tags: ofId(this.#tags), digests, ...(localDigests.length > 0 && { localDigests }) };
  }
}

/** The reference when `text` is one; null for an id. Throws what is neither. */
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
  readonly local: readonly string[] | null;
} {
  if (value === null) return { tags: [], digests: [], local: [] };
  const names = value as { tags?: unknown; digests?: unknown; local?: unknown };
  if (!Array.isArray(names.tags) || !Array.isArray(names.digests)) {
    throw failure("internal", `reading ${path}: it is no list of image names; remove it`);
  }
  const local = Array.isArray(names.local) ? names.local : null;
  return { tags: names.tags, digests: names.digests, local };
}
