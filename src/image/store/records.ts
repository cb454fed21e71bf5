/** Records of images beside their blobs: DATA_ROOT/images/records/HEX.json, checked when read. */

import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { ownEntries } from "../../io/files/own-files.ts";
import { failure } from "../../lib/errors.ts";
import { withDefaults } from "../../lib/with-defaults.ts";
import { type Digest, digestHex, isDigest } from "../format/content-store.ts";
import type { LayerSize } from "../format/image-store.ts";
import type { Descriptor } from "../format/registry.ts";

export interface LayerRecord extends LayerSize {
  readonly diffId: Digest;
  /** The layer as it came; null when only its unpacked tree is known. */
  readonly blob: Descriptor | null;
}
export interface ImageRecord {
  readonly id: Digest;
  /** Lowest first. */
  readonly layers: readonly LayerRecord[];
  /** Its manifest as it came, behind the indexes that led to it; empty when it came without. */
  readonly manifests: readonly Digest[];
  /** The image that it was made from on this node. */
  readonly parent: Digest | null;
}

export class ImageRecords {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  /** All records. Throws naming the file that is damaged. */
  async open(): Promise<readonly ImageRecord[]> {
    await mkdir(this.#root, { recursive: true, mode: 0o700 });
    const records: ImageRecord[] = [];
    for (const file of await ownEntries(this.#root, "images/records")) {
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

/** The size of a layer as users see it. */
export function shownBytes({ bytes, fileBytes }: LayerSize): number {
  return fileBytes ?? bytes;
}

/** Every digest whose blob the image needs. */
export function* blobsOf(record: ImageRecord): Generator<Digest> {
  yield record.id;
  yield* record.manifests;
  for (const { blob } of record.layers) if (blob !== null) yield blob.digest;
}

/** The first releases kept no blobs of layers, so their records name none. */
function checkRecord(value: unknown, path: string): ImageRecord {
  const record = value as Partial<ImageRecord> | null;
  const good =
    typeof record?.id === "string" &&
    isDigest(record.id) &&
    Array.isArray(record.layers) &&
    record.layers.every((layer) => isDigest(layer.diffId) && Number.isSafeInteger(layer.bytes));
  if (!good) throw failure("internal", `reading ${path}: it is no image record; remove it`);
  const { id, layers, manifests = [], parent = null } = record as ImageRecord;
  return {
    id,
    layers: layers.map((layer) => withDefaults({ blob: null }, layer)),
    manifests,
    parent,
  };
}
