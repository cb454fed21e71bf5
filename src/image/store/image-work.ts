/** Layers and images in the making: they stay while the work goes on, and after it those that an image has. */

import { syncFileSystem } from "../../io/files/mount.ts";
import { removeRecursively } from "../../io/files/remove-tree.ts";
import { failure } from "../../lib/errors.ts";
import { isBuildCache } from "../../model/image.ts";
import { type ConfigFile, layersMax, writeNewConfig } from "../format/config.ts";
import type { Digest } from "../format/content-store.ts";
import type { ImageWorkspace, LayerSize } from "../format/image-store.ts";
import type { Descriptor } from "../format/registry.ts";
import type { ImageCatalog } from "./catalog.ts";
import type { Hold } from "./holds.ts";

export class CatalogWork implements ImageWorkspace {
  readonly directory: string;
  readonly #catalog: ImageCatalog;
  readonly #hold: Hold;
  /** The layers of this work are on the disk. */
  #isSynced = true;
  /** Images that only this work needs. */
  readonly #passing = new Set<Digest>();

  readonly #onCreated: (imageId: Digest) => void;

  constructor(catalog: ImageCatalog, directory: string, onCreated: (imageId: Digest) => void) {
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
    // Of equal layers the uppermost covers the others, and overlayfs refuses a directory given twice.
    return diffIds
      .filter((diffId, at) => !diffIds.includes(diffId, at + 1))
      .map((diffId) => this.#catalog.layers.directory(diffId));
  }

  async adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void> {
    this.#hold.add(diffId);
    this.#isSynced = false;
    await this.#catalog.runExclusive(() => this.#catalog.layers.adopt(unpacked, diffId, size));
  }

  async keep(
    config: ConfigFile,
    { parentId, isPassing }: Parameters<ImageWorkspace["keep"]>[1],
  ): Promise<Digest> {
    if (config.diffIds.length > layersMax) throw failure("invalid", "max depth exceeded");
    const catalog = this.#catalog;
    if (!isPassing && !this.#isSynced) {
      // An image that survives a crash of the machine has its files.
      await syncFileSystem(this.directory);
      this.#isSynced = true;
    }
    return await catalog.runExclusive(async () => {
      const before = new Set(catalog.list().map(({ id }) => id));
      const blobs = config.diffIds.map((diffId) => this.#blobOf(diffId));
      // One that was removed meanwhile is nobody's parent.
      const parent = parentId !== null && catalog.has(parentId) ? parentId : null;
      const from = { blobs, manifests: [], parent };
      const id = await catalog.keep(writeNewConfig(config), config, from);
      const isNew = !before.has(id) || this.#passing.has(id);
      if (!isPassing && isNew && !isBuildCache(catalog.image(id))) this.#onCreated(id);
      if (!isPassing) this.#passing.delete(id);
      else if (!before.has(id)) this.#passing.add(id);
      return id;
    });
  }

  async release(): Promise<void> {
    const catalog = this.#catalog;
    await catalog.runExclusive(async () => {
      for (const id of this.#passing) {
        const { names, uses, children } = catalog.relations;
        if (names(id).length + uses(id).length + children(id).length === 0)
          await catalog.deleteImage(id);
      }
      this.#hold.release();
      await catalog.dropUnused(this.#hold.digests());
    });
    await removeRecursively(this.directory);
  }

  /** The archive that a layer came as, with any image that has it. */
  #blobOf(diffId: Digest): Descriptor | null {
    for (const { id } of this.#catalog.list()) {
      const layer = this.#catalog.record(id)?.layers.find((one) => one.diffId === diffId);
      if (layer?.blob) return layer.blob;
    }
    return null;
  }
}
