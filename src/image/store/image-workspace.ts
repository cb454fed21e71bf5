/**
 * The workspace of a build. It retains the build's layers and images until it is released, after
 * which only layers that belong to an image remain.
 */

import { syncFileSystem } from "../../io/files/mount.ts";
import { removeRecursively } from "../../io/files/remove-tree.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { isBuildCache } from "../../model/image.ts";
import { type ConfigFile, layersMax, writeNewConfig } from "../../specs/image/config.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { ImageWorkspace, LayerSize } from "../../specs/image/image-store.ts";
import type { Descriptor } from "../../specs/image/registry.ts";
import type { ImageCatalog } from "./catalog.ts";
import type { Hold } from "./holds.ts";
import { withUnpacked } from "./layers/unpack-image.ts";

export class CatalogWorkspace implements ImageWorkspace {
  readonly directory: string;
  readonly #catalog: ImageCatalog;
  readonly #clock: Clock;
  readonly #hold: Hold;
  /** True if all layers of this workspace have been synced to disk. */
  #isSynced = true;
  readonly #onCreated: (imageId: Digest) => void;

  constructor(
    catalog: ImageCatalog,
    directory: string,
    clock: Clock,
    onCreated: (imageId: Digest) => void,
  ) {
    this.#clock = clock;
    this.#onCreated = onCreated;
    this.#catalog = catalog;
    this.#hold = catalog.holds.begin();
    this.directory = directory;
  }

  layerBytes(diffId: Digest): number | null {
    const bytes = this.#catalog.layers.bytes(diffId);
    if (bytes !== null) this.#hold.add(diffId);
    return bytes;
  }

  layerDirectories(diffIds: readonly Digest[]): readonly string[] {
    // overlayfs rejects a duplicate directory. Keep the topmost of identical layers, which hides
    // the others.
    return diffIds
      .filter((diffId, index) => !diffIds.includes(diffId, index + 1))
      .map((diffId) => this.#catalog.layers.directory(diffId));
  }

  async adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void> {
    this.#hold.add(diffId);
    this.#isSynced = false;
    await this.#catalog.runExclusive(() => this.#catalog.layers.adopt(unpacked, diffId, size));
  }

  async createImage(
    config: ConfigFile,
    {
      parentId,
      isTemporary,
      isCache = false,
      expires = false,
    }: Parameters<ImageWorkspace["createImage"]>[1],
  ): Promise<Digest> {
    if (config.diffIds.length > layersMax) throw failure("invalid", "max depth exceeded");
    const catalog = this.#catalog;
    if (!isTemporary && !this.#isSynced) await this.#syncLayers();
    return await catalog.runExclusive(async () => {
      const existingIds = new Set(catalog.list().map(({ id }) => id));
      const blobs = config.diffIds.map((diffId) => this.#findBlob(diffId));
      const origin = { blobs, manifests: [], parent: parentId };
      const id = await catalog.storeImage(writeNewConfig(config), config, origin);
      const isNew = !existingIds.has(id) || catalog.temporaryImages.has(id);
      const { origins } = catalog.names;
      const cacheOrigin = expires ? "fetched" : "cache";
      if (isCache && (isNew || origins.get(id)?.origin === cacheOrigin)) {
        origins.set(id, cacheOrigin, this.#clock.now());
      }
      if (!isTemporary) this.#hold.add(id);
      if (!isTemporary && isNew && !isBuildCache(catalog.image(id))) this.#onCreated(id);
      if (!isTemporary) catalog.temporaryImages.delete(id);
      else if (!existingIds.has(id)) catalog.temporaryImages.set(id, this);
      return id;
    });
  }

  async keepImage(id: Digest): Promise<void> {
    const catalog = this.#catalog;
    if (catalog.temporaryImages.has(id)) await this.#syncLayers();
    await catalog.runExclusive(async () => {
      if (!catalog.has(id)) throw failure("not-found", `No such image: ${id}`);
      catalog.temporaryImages.delete(id);
    });
  }

  async useImage(id: Digest): Promise<void> {
    this.#hold.add(id);
    await withUnpacked(this.#catalog, id, async () => {});
  }

  giveToUser(id: Digest): Promise<void> {
    return this.#catalog.giveToUser(id);
  }

  async release(): Promise<void> {
    const catalog = this.#catalog;
    await catalog.runExclusive(async () => {
      for (const [id, owner] of catalog.temporaryImages) {
        if (owner !== this) continue;
        catalog.temporaryImages.delete(id);
        const { names, uses, children } = catalog.relations;
        if (names(id).length + uses(id).length + children(id).length === 0)
          await catalog.deleteImage(id);
      }
      this.#hold.release();
      await catalog.removeUnused(this.#hold.digests());
    });
    await removeRecursively(this.directory);
  }

  /** Syncs the layers, so that an image that survives a host crash is complete. */
  async #syncLayers(): Promise<void> {
    await syncFileSystem(this.directory);
    this.#isSynced = true;
  }

  /** Returns the original blob of a layer, from any image that has it. */
  #findBlob(diffId: Digest): Descriptor | null {
    for (const { id } of this.#catalog.list()) {
      const layer = this.#catalog
        .record(id)
        ?.layers.find((candidate) => candidate.diffId === diffId);
      if (layer?.blob) return layer.blob;
    }
    return null;
  }
}
