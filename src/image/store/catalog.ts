/**
 * The catalog of this node's images. It keeps records, names, blobs and unpacked layers consistent
 * by serializing changes.
 */
import { join } from "node:path";
import { systemRandom } from "../../io/host/system-random.ts";
import { after, type Clock, isTrusted } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { followLinks } from "../../lib/follow-links.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import type { Image, ImageUsage } from "../../model/image.ts";
import type { ImageListener, MakeRoom } from "../../specs/image/collectable-images.ts";
import { type ConfigFile, parseStoredConfig } from "../../specs/image/config.ts";
import { type ContentStore, type Digest, digestHex } from "../../specs/image/content-store.ts";
import type { ImageUse, ImageWorkspace, LayerSize } from "../../specs/image/image-store.ts";
import { type FindParent, findInvalidLinks, isValidParent } from "../../specs/image/parents.ts";
import { familiarReference, type Reference, withDefaultTag } from "../../specs/image/reference.ts";
import type { Descriptor } from "../../specs/image/registry.ts";
import type { ImageRelations } from "../../specs/image/removal.ts";
import { BlobFetcher, partialRetentionMs } from "./content/blob-fetch.ts";
import { openContentStore } from "./content/content-store.ts";
import { Holds } from "./holds.ts";
import { LayerCache, type Unpack } from "./layers/layer-cache.ts";
import { unsharedChainIds } from "./layers/layer-chains.ts";
import { ImageNames, referenceOrNull } from "./names.ts";
import { displayBytes, type ImageRecord, ImageRecords, referencedBlobs } from "./records.ts";

export interface CatalogOptions {
  readonly dataRoot: string;
  readonly unpack: Unpack;
  readonly clock: Clock;
  readonly log: Log;
  readonly downloadsMax?: number;
  /** Returns true for a blob that another component needs, even if no image uses it. */
  readonly neededElsewhere?: (digest: Digest) => boolean;
}
/** The original manifests, layer blobs and parent of an image. */
export type ImageOrigin = Pick<ImageRecord, "manifests" | "parent"> & {
  /**
   * The layer blobs in the order of the configuration's `diffIds`. An entry is null if the layer
   * has no blob.
   */
  readonly blobs: readonly (Descriptor | null)[];
  /** The sizes of the layers whose blobs were verified without unpacking them. */
  readonly packedSizes?: ReadonlyMap<Digest, LayerSize>;
};

/** Minimum number of hex digits in an image ID prefix. */
const idPrefixMin = 1;
/**
 * An extra cleanup delay, so that files written just after a pull ended have also expired by then.
 */
const cleanSlackMs = 60_000;

/**
 * Opens the image catalog of a data root and removes leftovers of interrupted operations. Throws an
 * error with the file name if a file is corrupt.
 */
export async function openImageCatalog(options: CatalogOptions): Promise<ImageCatalog> {
  const root = join(options.dataRoot, "images");
  const catalog = new ImageCatalog(options, root, await openContentStore(join(root, "blobs")));
  await catalog.open();
  return catalog;
}

export class ImageCatalog {
  readonly content: ContentStore;
  readonly fetcher: BlobFetcher;
  readonly layers: LayerCache;
  readonly names: ImageNames;
  readonly holds: Holds = new Holds();
  /** The images that no build has kept yet, each with the workspace whose release removes it. */
  readonly temporaryImages: Map<Digest, ImageWorkspace> = new Map();
  onImageStored: () => void = () => {};
  onImageChanged: ImageListener = () => {};
  /** Collects garbage. It must not be awaited within `runExclusive`. */
  makeRoom: MakeRoom = async () => null;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #records: ImageRecords;
  /** The images without their names, which are looked up when an image is returned. */
  readonly #images = new Map<
    Digest,
    { readonly record: ImageRecord; readonly config: ConfigFile }
  >();
  readonly #findParent: FindParent = (id) => this.#images.get(id)?.record.parent;
  readonly #neededElsewhere: (digest: Digest) => boolean;
  #findUses: (imageId: string) => readonly ImageUse[] = () => [];
  #cleanupCoveredUntil = 0;
  /**
   * Serializes changes, so that a removal cannot delete a layer that a concurrent load has just
   * unpacked.
   */
  readonly #changes = new SerialQueue();

  constructor(options: CatalogOptions, root: string, content: ContentStore) {
    const { dataRoot, unpack, clock, log, downloadsMax } = options;
    const random = systemRandom;
    this.#neededElsewhere = options.neededElsewhere ?? (() => false);
    this.#clock = clock;
    this.#log = log;
    this.content = content;
    const directory = join(root, "incoming");
    this.fetcher = new BlobFetcher({ directory, content, clock, random, downloadsMax });
    this.layers = new LayerCache(join(dataRoot, "layers", "sha256"), unpack, log);
    this.names = new ImageNames(join(root, "names.json"));
    this.#records = new ImageRecords(join(root, "records"));
  }

  async open(): Promise<void> {
    const sizes = new Map<Digest, LayerSize>();
    for (const record of await this.#records.open()) {
      const bytes = await this.content.get(record.id);
      const config = parseStoredConfig(bytes, `the configuration of image ${record.id}`);
      this.#images.set(record.id, { record, config });
      for (const layer of record.layers) sizes.set(layer.diffId, layer);
    }
    await this.#repairParents();
    await this.names.open(
      (id) => this.#images.has(id),
      // Registries serve compressed layers, while `docker save` and builds produce uncompressed ones.
      (id) =>
        this.#requireEntry(id).record.layers.every(
          ({ blob, diffId }) => (blob?.digest ?? diffId) === diffId,
        ),
    );
    await this.layers.open(sizes);
    await this.fetcher.open();
    await this.#removeExpired();
    // Leftovers from a killed daemon have not expired yet, and the core may still be unpacking
    // layers for it.
    this.scheduleCleanup();
  }

  /**
   * Drops the links to parents that are missing or part of a cycle, which earlier releases could
   * store. An image lists its own layers, so it needs nothing from its parent.
   */
  async #repairParents(): Promise<void> {
    for (const id of findInvalidLinks(this.#images.keys(), this.#findParent)) {
      const entry = this.#requireEntry(id);
      const record = { ...entry.record, parent: null };
      this.#images.set(id, { ...entry, record });
      const fields = { image: id, parent: entry.record.parent };
      this.#log.warn(fields, "removed the link from an image to a missing or circular parent");
      await this.#records.write(record).catch((error: unknown) => {
        this.#log.warn(
          { image: id, error: errorMessage(error) },
          "saving the repaired image record failed; the next start repairs it again",
        );
      });
    }
  }

  /** Removes the expired blobs of interrupted pulls. */
  async #removeExpired(): Promise<void> {
    const beforeMs = isTrusted(this.#clock) ? this.#clock.now() - partialRetentionMs : 0;
    await this.fetcher.removeExpired(beforeMs);
    await this.content.removeUnused(this.usedBlobs(), beforeMs);
    await this.removeUnused([]);
  }

  /** Schedules a cleanup in one day. Call this after an interrupted pull. */
  scheduleCleanup(): void {
    // One timer covers all pulls that end within `cleanSlackMs`.
    if (this.#clock.now() < this.#cleanupCoveredUntil) return;
    this.#cleanupCoveredUntil = after(this.#clock.now(), cleanSlackMs);
    this.#clock.wakeAt(after(this.#clock.now(), partialRetentionMs + cleanSlackMs), () => {
      this.runExclusive(() => this.#removeExpired()).catch((error: unknown) => {
        this.#log.warn(
          { error: errorMessage(error) },
          "could not remove the leftovers of old pulls",
        );
      });
    });
  }

  list(): readonly Image[] {
    return [...this.#images.keys()].map((id) => this.image(id));
  }

  has(id: Digest): boolean {
    return this.#images.has(id);
  }

  record(id: Digest): ImageRecord | null {
    return this.#images.get(id)?.record ?? null;
  }

  get(reference: string): Image {
    const image = this.find(reference);
    if (image === null) throw failure("not-found", `No such image: ${displayReference(reference)}`);
    return image;
  }

  find(reference: string): Image | null {
    const parsed = referenceOrNull(reference);
    const namedId = parsed === null ? undefined : this.lookUp(parsed);
    if (namedId !== undefined) return this.image(namedId);
    const hex = reference.startsWith("sha256:") ? digestHex(reference) : reference;
    if (hex.length < idPrefixMin || !/^[0-9a-f]+$/.test(hex)) return null;
    const [matchingId, secondMatch] = [...this.#images.keys()].filter((id) =>
      digestHex(id).startsWith(hex),
    );
    return matchingId !== undefined && secondMatch === undefined ? this.image(matchingId) : null;
  }

  /** Returns the total unpacked size of all layers, counting each layer once. */
  totalLayerBytes(imageIds?: ReadonlySet<string>): number {
    let sum = 0;
    for (const { bytes } of this.#layerUses(imageIds).values()) sum += bytes;
    return sum;
  }

  usage(): ReadonlyMap<Digest, ImageUsage> {
    const layers = this.#layerUses();
    const children = new Map<Digest, number>();
    for (const { record } of this.#images.values()) {
      const { parent } = record;
      if (parent !== null) children.set(parent, (children.get(parent) ?? 0) + 1);
    }
    const usage = new Map<Digest, ImageUsage>();
    for (const [id, { record }] of this.#images) {
      const shared = record.layers.filter(({ diffId }) => (layers.get(diffId)?.images ?? 0) > 1);
      usage.set(id, {
        sharedBytes: shared.reduce((sum, layer) => sum + displayBytes(layer), 0),
        containers: this.#findUses(id).length,
        children: children.get(id) ?? 0,
      });
    }
    return usage;
  }

  /**
   * Sets the function that lists the containers using an image. It is called before an image is
   * removed.
   */
  setUsageLookup(uses: (imageId: string) => readonly ImageUse[]): void {
    this.#findUses = uses;
  }

  /** Records that a user has asked for an image that already existed. */
  async giveToUser(id: Digest): Promise<void> {
    if (this.names.origins.get(id) === undefined) return;
    this.names.origins.giveToUser(id, this.names.getNames(id).tags.length > 0);
    await this.runExclusive(() => this.names.save());
  }

  /** Runs `change` after all earlier changes have finished. */
  runExclusive<T>(change: () => Promise<T>): Promise<T> {
    return this.#changes.run(change);
  }

  image(id: Digest): Image {
    const { record, config } = this.#requireEntry(id);
    const sizeBytes = record.layers.reduce((sum, layer) => sum + displayBytes(layer), 0);
    return {
      ...config,
      id,
      ...this.names.getNames(id),
      sizeBytes,
      ...(record.parent && { parentId: record.parent }),
    };
  }

  /** Returns an image followed by its ancestors. */
  lineage(id: Digest): readonly Image[] {
    return followLinks(id, this.#findParent).map((one) => this.image(one));
  }

  lookUp(reference: Reference): Digest | undefined {
    const namedId = this.names.lookUp(reference);
    if (namedId !== undefined || reference.digest === null) return namedId;
    // A digest reference also matches the image whose ID is that digest.
    return this.#images.has(reference.digest) ? reference.digest : undefined;
  }

  get relations(): ImageRelations {
    return {
      names: (id) => {
        const { tags, digests } = this.names.getNames(id);
        return [...tags, ...digests];
      },
      parent: (id) => this.#findParent(id) ?? null,
      children: (id) =>
        [...this.#images.values()].flatMap(({ record }) =>
          record.parent === id ? [record.id] : [],
        ),
      uses: (id) => this.#findUses(id),
    };
  }

  /**
   * Stores an image whose layers are unpacked or have verified blobs, and returns its ID. If the given
   * parent has been removed or would close a cycle, the image keeps the parent that it has.
   */
  async storeImage(
    configBytes: Uint8Array,
    config: ConfigFile,
    origin: ImageOrigin,
  ): Promise<Digest> {
    const id = await this.content.put(configBytes);
    const existingRecord = this.#images.get(id)?.record;
    const isStored = (blob: Descriptor | null) => blob !== null && this.content.has(blob.digest);
    // Keep the existing blobs if they are stored locally and some of the new ones are not.
    const keepsExistingBlobs =
      existingRecord?.layers.some(({ blob }) => isStored(blob)) && !origin.blobs.every(isStored);
    const layers = config.diffIds.map((diffId, index) => {
      const blob =
        (keepsExistingBlobs ? existingRecord?.layers[index]?.blob : origin.blobs[index]) ?? null;
      const size =
        this.layers.size(diffId) ??
        origin.packedSizes?.get(diffId) ??
        this.findPackedSize(diffId, blob);
      if (size === null) {
        throw failure("conflict", `layer ${diffId} was removed meanwhile; try again`);
      }
      return { diffId, ...size, blob };
    });
    const manifests = keepsExistingBlobs ? (existingRecord?.manifests ?? []) : origin.manifests;
    const hasParent = origin.parent !== null && isValidParent(id, origin.parent, this.#findParent);
    const parent = hasParent ? origin.parent : (existingRecord?.parent ?? null);
    const superseded = existingRecord && (await this.#listSuperseded(existingRecord, manifests));
    const record = { id, layers, manifests, ...(superseded && { superseded }), parent };
    await this.#records.write(record);
    this.#images.set(id, { record, config });
    if (existingRecord !== undefined) await this.removeUnused([...referencedBlobs(existingRecord)]);
    this.onImageStored();
    this.onImageChanged(id, "stored");
    return id;
  }

  /** Returns the blobs that other nodes may still request after `manifests` replace those of a record. */
  async #listSuperseded(
    record: ImageRecord,
    manifests: readonly Digest[],
  ): Promise<ImageRecord["superseded"]> {
    const [root] = record.manifests;
    const { localDigests = [] } = this.names.getNames(record.id);
    const isLost = root !== manifests[0] && localDigests.some((name) => name.endsWith(`@${root}`));
    if (!isLost) return record.superseded;
    const sizes = new Map(record.superseded?.map(({ digest, size }) => [digest, size]));
    for (const digest of record.manifests.filter((one) => this.content.has(one)))
      sizes.set(digest, (await this.content.get(digest)).byteLength);
    for (const { blob } of record.layers) if (blob !== null) sizes.set(blob.digest, blob.size);
    return [...sizes].map(([digest, size]) => ({ digest, size }));
  }

  /** Returns the size of a layer if an image has this stored blob for it, which proves its content. */
  findPackedSize(diffId: Digest, blob: Descriptor | null): LayerSize | null {
    if (blob === null || !this.content.has(blob.digest)) return null;
    for (const { record } of this.#images.values()) {
      const layer = record.layers.find(
        (one) => one.diffId === diffId && one.blob?.digest === blob.digest,
      );
      if (layer === undefined) continue;
      const { diffId: _diffId, blob: _blob, ...size } = layer;
      return size;
    }
    return null;
  }

  /**
   * Keeps the recreated archives of an image that a build on the swarm has made, so that the next
   * version archives only its new layers. Such an image is collected, and the archives with it.
   */
  async keepArchives(record: ImageRecord): Promise<void> {
    const { id, layers } = record;
    if (this.record(id) === record || this.names.origins.get(id)?.origin !== "fetched") return;
    await this.runExclusive(async () => {
      const entry = this.#images.get(id);
      if (entry === undefined || entry.record.manifests.length > 0) return;
      const withBlobs = entry.record.layers.map((layer, index) => ({
        ...layer,
        blob: layers[index]?.blob ?? null,
      }));
      const updated = { ...entry.record, layers: withBlobs };
      await this.#records.write(updated);
      this.#images.set(id, { ...entry, record: updated });
    });
  }

  /**
   * Deletes an image. Returns the chain IDs of the layers that only this image used, topmost first.
   */
  async deleteImage(id: Digest): Promise<readonly Digest[]> {
    const entry = this.#images.get(id);
    if (entry === undefined) return [];
    this.#images.delete(id);
    this.onImageChanged(id, "deleted");
    this.names.origins.delete(id);
    const held = this.holds.releaseWithImage(id);
    await this.#records.remove(id);
    await this.removeUnused([...referencedBlobs(entry.record), ...held]);
    const others = [...this.#images.values()].map(({ config }) => config.diffIds);
    return unsharedChainIds(entry.config.diffIds, others);
  }

  /** Removes unpacked layers that no image uses, and any of `blobs` that are no longer needed. */
  async removeUnused(blobs: readonly Digest[]): Promise<void> {
    const isUsed = this.usedBlobs();
    for (const digest of blobs) if (!isUsed(digest)) await this.content.remove(digest);
    await this.fetcher.discard(blobs.filter((digest) => !isUsed(digest)));
    const layers = new Set<Digest>();
    for (const { config } of this.#images.values()) {
      for (const diffId of config.diffIds) layers.add(diffId);
    }
    await this.layers.removeUnused((diffId) => layers.has(diffId) || this.holds.has(diffId));
  }

  #requireEntry(id: Digest): { readonly record: ImageRecord; readonly config: ConfigFile } {
    const entry = this.#images.get(id);
    if (entry === undefined) throw failure("not-found", `No such image: ${id}`);
    return entry;
  }

  /** Returns the size of each layer and the number of images that use it. */
  #layerUses(
    imageIds?: ReadonlySet<string>,
  ): ReadonlyMap<Digest, { readonly bytes: number; readonly images: number }> {
    const uses = new Map<Digest, { bytes: number; images: number }>();
    for (const { record } of this.#images.values()) {
      if (imageIds?.has(record.id) === false) continue;
      for (const [diffId, bytes] of new Map(
        record.layers.map((layer) => [layer.diffId, displayBytes(layer)]),
      )) {
        uses.set(diffId, { bytes, images: (uses.get(diffId)?.images ?? 0) + 1 });
      }
    }
    return uses;
  }

  /** Returns a test for the blobs that an image, an operation or the registry needs. */
  usedBlobs(): (digest: Digest) => boolean {
    const used = new Set<Digest>();
    for (const { record } of this.#images.values()) {
      for (const digest of referencedBlobs(record)) used.add(digest);
    }
    return (digest) =>
      used.has(digest) || this.holds.hasBlob(digest) || this.#neededElsewhere(digest);
  }
}

/** Formats a reference for a "No such image" error. As in Docker, the default tag is added. */
function displayReference(reference: string): string {
  const parsed = referenceOrNull(reference);
  return parsed === null ? reference : familiarReference(withDefaultTag(parsed));
}
