/** Gives garbage collection its view of the catalog, and removes the images that it selects. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { listManagedEntries } from "../../io/files/own-files.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { type Image, isBuildCache } from "../../model/image.ts";
import type {
  CollectableImages,
  IdleLayer,
  ImageListener,
  ImageRound,
  MakeRoom,
  StoredImage,
} from "../../specs/image/collectable-images.ts";
import { type Digest, digestHex } from "../../specs/image/content-store.ts";
import type { ImageEvent } from "../../specs/image/image-store.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { isSourceTag, toSourceTag } from "../../specs/image/retention.ts";
import { RemovalClaims } from "../collection/removal-claims.ts";
import { isRemovable } from "../collection/removal-plan.ts";
import type { CatalogOptions, ImageCatalog } from "./catalog.ts";
import { displayBytes } from "./records.ts";

/** The time that a client gets between resolving an image and deploying it. */
const reservationMs = 60_000;
/** The time in which the next attempt of a pull can resume its downloads, even if the disk is low. */
const resumeMs = 600_000;
/** The number of sources that one image remembers. A forgotten one is built again, from the cache. */
const sourceKeysMax = 32;

export class CatalogCollection implements CollectableImages {
  readonly #catalog: ImageCatalog;
  readonly #dataRoot: string;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #isNeededElsewhere: (digest: Digest) => boolean;
  readonly #publish: (event: ImageEvent) => void;
  readonly #claims = new RemovalClaims();
  readonly #reservedUntil = new Map<Digest, InstantMs>();

  constructor(
    catalog: ImageCatalog,
    options: CatalogOptions,
    publish: (event: ImageEvent) => void,
  ) {
    this.#catalog = catalog;
    this.#dataRoot = options.dataRoot;
    this.#clock = options.clock;
    this.#log = options.log;
    this.#isNeededElsewhere = options.neededElsewhere ?? (() => false);
    this.#publish = publish;
  }

  beginRound(): ImageRound {
    const images = this.list();
    this.#claims.begin(images.map(({ id }) => id));
    const byId = new Map(images.map((image) => [image.id, image]));
    return {
      images,
      remove: (id) => this.#catalog.runExclusive(() => this.#remove(byId.get(id))),
      end: () => this.#claims.end(),
    };
  }

  list(): readonly StoredImage[] {
    const now = monotonic(this.#clock).now();
    for (const [id, until] of this.#reservedUntil) if (until <= now) this.#reservedUntil.delete(id);
    return this.#catalog.list().map((image) => this.#describe(image));
  }

  listIdleLayers(): readonly IdleLayer[] {
    const { content, holds, layers } = this.#catalog;
    const idle = new Map<Digest, IdleLayer>();
    const needed = new Set<Digest>();
    for (const image of this.list().toSorted((a, b) => a.usedAt - b.usedAt)) {
      const isIdle = isRemovable(image) && !image.isBusy && !holds.has(image.id);
      for (const layer of this.#catalog.record(image.id)?.layers ?? []) {
        const { diffId, blob } = layer;
        if (!isIdle || blob === null || !content.has(blob.digest)) needed.add(diffId);
        // The last use of a shared layer decides its place.
        idle.delete(diffId);
        idle.set(diffId, { diffId, bytes: displayBytes(layer) });
      }
    }
    return [...idle.values()].filter(
      ({ diffId }) => layers.size(diffId) !== null && !needed.has(diffId) && !holds.has(diffId),
    );
  }

  /** Nothing is awaited between the check and the removal, so that no container can start in between. */
  removeIdleLayer(diffId: Digest): Promise<boolean> {
    return this.#catalog.runExclusive(async () => {
      const isIdle = this.listIdleLayers().some((layer) => layer.diffId === diffId);
      return isIdle && (await this.#catalog.layers.remove(diffId));
    });
  }

  noteUse(reference: string): void {
    const image = this.#withdraw(reference);
    if (image === null) return;
    this.#reservedUntil.delete(image.id);
    const { origins } = this.#catalog.names;
    const known = origins.get(image.id)?.origin;
    if (known === undefined && image.tags.length === 0) return;
    // A build step that a user deploys by its ID is the user's image from then on.
    if (known === "cache") origins.delete(image.id);
    else origins.set(image.id, known ?? "deployed", this.#clock.now());
    if (origins.get(image.id)?.origin !== known) void this.save();
  }

  reserve(reference: string): void {
    const image = this.#withdraw(reference);
    if (image === null) return;
    this.#reservedUntil.set(image.id, after(monotonic(this.#clock).now(), reservationMs));
  }

  endReservation(id: string): void {
    this.#reservedUntil.delete(id);
  }

  addSourceKeys(id: string, keys: readonly string[], isBuilt: boolean): Promise<void> {
    const { names } = this.#catalog;
    return this.#catalog.runExclusive(async () => {
      const { tags } = this.#catalog.get(id);
      const sourceTags = tags.filter(isSourceTag);
      if (sourceTags.length >= sourceKeysMax) for (const tag of sourceTags) names.delete(tag);
      for (const key of keys) names.set(parseReference(toSourceTag(key)), id, null);
      const isCollectable = isBuilt && tags.length === sourceTags.length;
      const origin = isCollectable ? "fetched" : names.origins.get(id)?.origin;
      if (origin !== undefined) names.origins.set(id, origin, this.#clock.now());
      this.reserve(id);
      await names.save();
    });
  }

  setTagTime(id: string, tag: string, time: number): Promise<void> {
    const { names } = this.#catalog;
    return this.#catalog.runExclusive(async () => {
      names.setTime(tag, id, time);
      await names.save();
    });
  }

  keep(reference: string): string | null {
    return this.#withdraw(reference)?.id ?? null;
  }

  async *listLeftovers(): AsyncIterable<{ readonly digest: Digest; readonly bytes: number }> {
    const isUsed = this.#catalog.usedBlobs();
    for (const kind of ["images/incoming", "images/blobs/sha256"] as const) {
      const directory = join(this.#dataRoot, kind);
      for (const name of await listManagedEntries(directory, kind)) {
        const digest = `sha256:${name.replace(/\.part$/, "")}`;
        if (digest.includes(".") || isUsed(digest)) continue;
        const stats = await stat(join(directory, name)).catch(() => null);
        if (stats === null || stats.mtimeMs > this.#clock.now() - resumeMs) continue;
        yield { digest, bytes: stats.size };
      }
    }
  }

  removeLeftover(digest: Digest): Promise<boolean> {
    return this.#catalog.runExclusive(async () => {
      if (this.#catalog.usedBlobs()(digest)) return false;
      await this.#catalog.removeUnused([digest]);
      return true;
    });
  }

  save(): Promise<void> {
    return this.#catalog.runExclusive(() => this.#saveNames());
  }

  onImageStored(listener: () => void): void {
    this.#catalog.onImageStored = listener;
  }

  onImageChanged(listener: ImageListener): void {
    this.#catalog.onImageChanged = listener;
  }

  onRoomNeeded(makeRoom: MakeRoom): void {
    this.#catalog.makeRoom = makeRoom;
  }

  #withdraw(reference: string): Image | null {
    try {
      const image = this.#catalog.find(reference);
      if (image !== null) this.#claims.withdraw(image.id);
      return image;
    } catch (error) {
      // An invalid reference selects no image.
      if (!(error instanceof ShoalError)) throw error;
      return null;
    }
  }

  #describe(image: Image): StoredImage {
    const { id, tags, digests } = image;
    const { names, content, relations } = this.#catalog;
    const stored = this.#catalog.record(id);
    const { layers = [], manifests = [], superseded = [], parent = null } = stored ?? {};
    const parts = new Map<string, number>();
    for (const layer of layers) {
      if (this.#catalog.layers.size(layer.diffId) !== null)
        parts.set(`layer ${layer.diffId}`, displayBytes(layer));
    }
    for (const blob of [...layers.map((layer) => layer.blob), ...superseded]) {
      if (blob === null || !content.has(blob.digest) || this.#isNeededElsewhere(blob.digest))
        continue;
      parts.set(blob.digest, blob.size);
    }
    const record = names.origins.get(id);
    const uses = relations.uses(id);
    const [repository] = digests[0]?.split("@") ?? [];
    const shortId = digestHex(id).slice(0, 12);
    return {
      id,
      name:
        tags.find((tag) => !isSourceTag(tag)) ??
        (repository === undefined ? shortId : `${repository} (${shortId})`),
      keys: [...new Set([id, ...tags, ...digests.map(getDigest), ...manifests])],
      origin: record?.origin ?? (isBuildCache(image) ? "cache" : null),
      hasTag: tags.length > 0,
      isBusy: uses.some((use) => !use.isFinishedTask) || this.#reservedUntil.has(id),
      hasFinishedTasks: uses.some((use) => use.isFinishedTask),
      usedAt: record?.usedAt ?? ((image.createdAt ?? 0) as InstantMs),
      parentId: parent,
      parts,
    };
  }

  /** Nothing is awaited between the checks and the removal, so that no container can start in between. */
  async #remove(planned: StoredImage | undefined): Promise<boolean> {
    const catalog = this.#catalog;
    if (planned === undefined || !catalog.has(planned.id)) return false;
    const { id } = planned;
    const { origin, hasTag, isBusy } = this.#describe(catalog.image(id));
    if (origin !== planned.origin || hasTag !== planned.hasTag || isBusy) return false;
    if (catalog.holds.has(id) || catalog.relations.children(id).length > 0) return false;
    if (!this.#claims.take(id)) return false;
    const names = catalog.relations.names(id);
    for (const name of names) catalog.names.delete(name);
    // The files go first, because writing the names needs free space.
    await catalog.deleteImage(id);
    await this.#saveNames();
    for (const name of names) this.#publish({ action: "untag", imageId: id, name });
    this.#publish({ action: "delete", imageId: id, name: id });
    return true;
  }

  /** A failure is harmless: the next start drops the names of images that no longer exist. */
  async #saveNames(): Promise<void> {
    await this.#catalog.names.save().catch((error: unknown) => {
      this.#log.warn({ error: errorMessage(error) }, "saving the names of images failed");
    });
  }
}

function getDigest(name: string): string {
  return name.slice(name.indexOf("@") + 1);
}
