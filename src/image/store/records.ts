/**
 * The metadata records of images, stored in DATA_ROOT/images/records/HEX.json and validated when
 * read.
 */

import { rm } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { listManagedEntries } from "../../io/files/own-files.ts";
import { failure } from "../../lib/errors.ts";
import { withDefaults } from "../../lib/with-defaults.ts";
import { type Digest, digestHex, isDigest } from "../../specs/image/content-store.ts";
import type { LayerSize } from "../../specs/image/image-store.ts";
import type { Descriptor } from "../../specs/image/registry.ts";

export interface LayerRecord extends LayerSize {
  readonly diffId: Digest;
  /** The original archive of the layer, or null if the layer exists only unpacked. */
  readonly blob: Descriptor | null;
}
export interface ImageRecord {
  readonly id: Digest;
  /** The layers, lowest first. */
  readonly layers: readonly LayerRecord[];
  /**
   * The digests of the original indexes and manifest, outermost first. Empty if the image has no
   * manifest.
   */
  readonly manifests: readonly Digest[];
  /**
   * The manifests and layer blobs of earlier archives of this image. Services may be pinned to their
   * digests, which no registry resolves.
   */
  readonly superseded?: readonly Pick<Descriptor, "digest" | "size">[];
  /** The local image that this one was created from. */
  readonly parent: Digest | null;
}

export class ImageRecords {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  /** Loads all records. Throws an error with the file name if one is corrupt. */
  async open(): Promise<readonly ImageRecord[]> {
    await makeDirectories(this.#root, 0o700);
    const records: ImageRecord[] = [];
    for (const file of await listManagedEntries(this.#root, "images/records")) {
      const path = join(this.#root, file);
      if (file.endsWith(".json")) records.push(checkRecord(await readChecked(path), path));
      else await rm(path, { force: true });
    }
    return records;
  }

  async write(record: ImageRecord): Promise<void> {
    await writeChecked(this.#path(record.id), record);
  }

  async remove(id: Digest): Promise<void> {
    await rm(this.#path(id), { force: true });
    await syncDirectory(this.#root);
  }

  #path(id: Digest): string {
    return join(this.#root, `${digestHex(id)}.json`);
  }
}

/** Returns the layer size that is displayed to users. */
export function displayBytes({ bytes, fileBytes }: LayerSize): number {
  return fileBytes ?? bytes;
}

/** Yields the digest of every blob that the image needs. */
export function* referencedBlobs(record: ImageRecord): Generator<Digest> {
  yield record.id;
  yield* record.manifests;
  for (const { blob } of record.layers) if (blob !== null) yield blob.digest;
  for (const { digest } of record.superseded ?? []) yield digest;
}

/**
 * Validates a record and fills in defaults. Early releases did not keep layer blobs, so their
 * records list none.
 */
function checkRecord(value: unknown, path: string): ImageRecord {
  const record = value as Partial<ImageRecord> | null;
  const isValid =
    typeof record?.id === "string" &&
    isDigest(record.id) &&
    Array.isArray(record.layers) &&
    record.layers.every((layer) => isDigest(layer.diffId) && Number.isSafeInteger(layer.bytes));
  if (!isValid)
    throw failure("internal", `reading ${path}: it is not a valid image record; remove it`);
  const { id, layers, manifests = [], superseded, parent = null } = record as ImageRecord;
  return {
    id,
    layers: layers.map((layer) => withDefaults({ blob: null }, layer)),
    manifests,
    ...(superseded && { superseded }),
    parent,
  };
}
