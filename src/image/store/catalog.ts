/** The images that this node has: records, names, blobs and unpacked layers, which change together and one after the other. */
import { join } from "node:path";
import { systemRandom } from "../../io/host/system-random.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { failure, messageOf } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import type { Image, ImageUsage } from "../../model/image.ts";
import { type ConfigFile, parseStoredConfig } from "../format/config.ts";
import { type ContentStore, type Digest, digestHex } from "../format/content-store.ts";
import type { ImageUse, LayerSize } from "../format/image-store.ts";
import { familiarReference, type Reference, withDefaultTag } from "../format/reference.ts";
import type { Descriptor } from "../format/registry.ts";
import type { ImageRelations } from "../format/removal.ts";
import { BlobFetcher, partKeptMs } from "./content/blob-fetch.ts";
import { openContentStore } from "./content/content-store.ts";
import { Holds } from "./holds.ts";
import { LayerCache, type Unpack } from "./layers/layer-cache.ts";
import { ownChains } from "./layers/layer-chains.ts";
import { ImageNames, referenceOrNull } from "./names.ts";
import { blobsOf, type ImageRecord, ImageRecords, shownBytes } from "./records.ts";

export interface CatalogOptions {
  readonly dataRoot: string;
  readonly unpack: Unpack;
  readonly clock: Clock;
  readonly log: Log;
  readonly downloadsMax?: number;
  /** Blobs that somebody else than an image needs. */
  readonly neededElsewhere?: (digest: Digest) => boolean;
}
/** Where an image came from. */
export type Origin = Pick<ImageRecord, "manifests" | "parent"> & {
  /** As the configuration's diffIds; null where there is none. */
  readonly blobs: readonly (Descriptor | null)[];
};

/** Shortest prefix of an id that may stand for it, in digits. */
const idPrefixMin = 1;
/** Files written just after a pull's end are old enough, too, when they are looked at. */
const cleanSlackMs = 60_000;

/** Opens the images of a data root: leftovers of interrupted work are removed. Throws naming the file that is damaged. */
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
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #records: ImageRecords;
  /** Without names: those are asked for when an image is given out. */
  readonly #images = new Map<
    Digest,
    { readonly record: ImageRecord; readonly config: ConfigFile }
  >();
  readonly #neededElsewhere: (digest: Digest) => boolean;
  #uses: (imageId: string) => readonly ImageUse[] = () => [];
  #coveredUntil = 0;
  /** Changes wait for each other: a layer that one load just unpacked must not go with another's removal. */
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
    await this.names.open(
      (id) => this.#images.has(id),
      // Registries serve compressed layers, while `docker save` and builds produce uncompressed ones.
      (id) =>
        this.#known(id).record.layers.every(
          ({ blob, diffId }) => (blob?.digest ?? diffId) === diffId,
        ),
    );
    await this.layers.open(sizes);
    await this.#rebuildLayers();
    await this.fetcher.open();
    await this.#cleanOld();
    // The remains of a daemon that was killed are too young now, and the core may still be unpacking for it.
    this.cleanLater();
  }

  /** Blobs of a pull that ended early wait for the next one, but not for ever. */
  async #cleanOld(): Promise<void> {
    const beforeMs = this.#clock.now() - partKeptMs;
    await this.fetcher.clean(beforeMs);
    await this.content.clean(this.#usedBlobs(), beforeMs);
    await this.dropUnused([]);
  }

  /** To be called when a pull ended early: its remains go a day later. */
  cleanLater(): void {
    // One timer serves all pulls that end within its slack.
    if (this.#clock.now() < this.#coveredUntil) return;
    this.#coveredUntil = after(this.#clock.now(), cleanSlackMs);
    this.#clock.wakeAt(after(this.#clock.now(), partKeptMs + cleanSlackMs), () => {
      this.alone(() => this.#cleanOld()).catch((error: unknown) => {
        this.#log.warn({ error: messageOf(error) }, "removing what old pulls left failed");
      });
    });
  }

  /** Unpacks again what was lost of the cache. */
  async #rebuildLayers(): Promise<void> {
    for (const { record } of this.#images.values()) {
      for (const { diffId, blob } of record.layers) {
        if (this.layers.bytes(diffId) !== null || !blob || !this.content.has(blob.digest)) continue;
        const archive = this.content.path(blob.digest);
        await this.layers.ensure(diffId, archive, blob.digest).catch((error: unknown) => {
          const fields = { image: record.id, layer: diffId, error: messageOf(error) };
          this.#log.error(
            fields,
            "unpacking a lost layer again failed; load or pull the image again",
          );
        });
      }
    }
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
    if (image === null) throw failure("not-found", `No such image: ${shown(reference)}`);
    return image;
  }

  find(reference: string): Image | null {
    const parsed = referenceOrNull(reference);
    const named = parsed === null ? undefined : this.lookUp(parsed);
    if (named !== undefined) return this.image(named);
    const hex = reference.startsWith("sha256:") ? digestHex(reference) : reference;
    if (hex.length < idPrefixMin || !/^[0-9a-f]+$/.test(hex)) return null;
    const [found, other] = [...this.#images.keys()].filter((id) => digestHex(id).startsWith(hex));
    return found !== undefined && other === undefined ? this.image(found) : null;
  }

  /** Unpacked bytes of all layers, each counted once. */
  layersBytes(): number {
    let sum = 0;
    for (const { bytes } of this.#layerUses().values()) sum += bytes;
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
        sharedBytes: shared.reduce((sum, layer) => sum + shownBytes(layer), 0),
        containers: this.#uses(id).length,
        children: children.get(id) ?? 0,
      });
    }
    return usage;
  }

  /** Sets the function that lists an image's uses; it is called before an image is removed. */
  setUses(uses: (imageId: string) => readonly ImageUse[]): void {
    this.#uses = uses;
  }

  /** Runs `change` when every earlier one is over. */
  alone<T>(change: () => Promise<T>): Promise<T> {
    return this.#changes.run(change);
  }

  image(id: Digest): Image {
    const { record, config } = this.#known(id);
    const sizeBytes = record.layers.reduce((sum, layer) => sum + shownBytes(layer), 0);
    return {
      ...config,
      id,
      ...this.names.of(id),
      sizeBytes,
      ...(record.parent && { parentId: record.parent }),
    };
  }

  lookUp(reference: Reference): Digest | undefined {
    const named = this.names.lookUp(reference);
    if (named !== undefined || reference.digest === null) return named;
    // A pinned reference also means the image itself, when its id is the digest.
    return this.#images.has(reference.digest) ? reference.digest : undefined;
  }

  get relations(): ImageRelations {
    return {
      names: (id) => {
        const { tags, digests } = this.names.of(id);
        return [...tags, ...digests];
      },
      parent: (id) => this.#images.get(id)?.record.parent ?? null,
      children: (id) =>
        [...this.#images.values()].flatMap(({ record }) =>
          record.parent === id ? [record.id] : [],
        ),
      uses: (id) => this.#uses(id),
    };
  }

  /** Keeps an image whose layers are unpacked. */
  async keep(configBytes: Uint8Array, config: ConfigFile, from: Origin): Promise<Digest> {
    const id = await this.content.put(configBytes);
    const before = this.#images.get(id)?.record;
    const here = (blob: Descriptor | null) => blob !== null && this.content.has(blob.digest);
    // Blobs that are here are worth more than the names of others.
    const keepOld = before?.layers.some(({ blob }) => here(blob)) && !from.blobs.every(here);
    const layers = config.diffIds.map((diffId, at) => {
      const size = this.layers.size(diffId);
      if (size === null) {
        throw failure("conflict", `layer ${diffId} was removed meanwhile; try again`);
      }
      const blob = (keepOld ? before?.layers[at]?.blob : from.blobs[at]) ?? null;
      return { diffId, ...size, blob };
    });
    const manifests = keepOld ? (before?.manifests ?? []) : from.manifests;
    const record = { id, layers, manifests, parent: from.parent ?? before?.parent ?? null };
    await this.#records.write(record);
    this.#images.set(id, { record, config });
    if (before !== undefined) await this.dropUnused([...blobsOf(before)]);
    return id;
  }

  /** Answers the chain ids of the layers that only this image had, uppermost first. */
  async forget(id: Digest): Promise<readonly Digest[]> {
    const gone = this.#images.get(id);
    if (gone === undefined) return [];
    this.#images.delete(id);
    await this.#records.remove(id);
    await this.dropUnused([...blobsOf(gone.record)]);
    const others = [...this.#images.values()].map(({ config }) => config.diffIds);
    return ownChains(gone.config.diffIds, others);
  }

  /** Removes unpacked layers that no image has, and of `blobs` those that none needs. */
  async dropUnused(blobs: readonly Digest[]): Promise<void> {
    const used = this.#usedBlobs();
    for (const digest of blobs) if (!used(digest)) await this.content.remove(digest);
    await this.fetcher.discard(blobs.filter((digest) => !used(digest)));
    const layers = new Set<Digest>();
    for (const { config } of this.#images.values()) {
      for (const diffId of config.diffIds) layers.add(diffId);
    }
    await this.layers.clean((diffId) => layers.has(diffId) || this.holds.has(diffId));
  }

  #known(id: Digest): { readonly record: ImageRecord; readonly config: ConfigFile } {
    const known = this.#images.get(id);
    if (known === undefined) throw failure("not-found", `No such image: ${id}`);
    return known;
  }

  /** Of each layer its bytes, and how many images have it. */
  #layerUses(): ReadonlyMap<Digest, { readonly bytes: number; readonly images: number }> {
    const uses = new Map<Digest, { bytes: number; images: number }>();
    for (const { record } of this.#images.values()) {
      for (const [diffId, bytes] of new Map(
        record.layers.map((each) => [each.diffId, shownBytes(each)]),
      )) {
        uses.set(diffId, { bytes, images: (uses.get(diffId)?.images ?? 0) + 1 });
      }
    }
    return uses;
  }

  #usedBlobs(): (digest: Digest) => boolean {
    const used = new Set<Digest>();
    for (const { record } of this.#images.values()) {
      for (const digest of blobsOf(record)) used.add(digest);
    }
    return (digest) => used.has(digest) || this.holds.has(digest) || this.#neededElsewhere(digest);
  }
}

/** The reference as docker names it when it is missing: with its tag. */
function shown(reference: string): string {
  const parsed = referenceOrNull(reference);
  return parsed === null ? reference : familiarReference(withDefaultTag(parsed));
}
