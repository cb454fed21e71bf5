/** The image store. Implements atomic operations on this node's images on top of the catalog. */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { ArchiveGuard, LoadOptions } from "../../backend/images.ts";
import { isDiskFull, toDiskFullError } from "../../io/files/disk-full.ts";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { unmountAllBelow } from "../../io/files/mount.ts";
import { listManagedEntries } from "../../io/files/own-files.ts";
import { removeRecursively, removeTree } from "../../io/files/remove-tree.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { type CopyKind, NoRoom } from "../../model/disk-reserve.ts";
import type { Image, ImageStep, ImageUsage } from "../../model/image.ts";
import type { PushedTag } from "../../model/registry.ts";
import { applyChanges } from "../../specs/image/changes.ts";
import type { CollectableImages } from "../../specs/image/collectable-images.ts";
import { emptyImageConfig, platformProblem, requirePlatforms } from "../../specs/image/config.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import { computeHistory } from "../../specs/image/history.ts";
import type {
  CommitOptions,
  ImageContents,
  ImageEvent,
  ImageStore,
  ImageUse,
  ImageWorkspace,
  ImportOptions,
  PruneOptions,
  PullOptions,
  RemovalOptions,
  RemovedImage,
  SharedBlobs,
} from "../../specs/image/image-store.ts";
import {
  normalizePlatform,
  type Platform,
  parsePlatform,
  parsePlatforms,
} from "../../specs/image/platform.ts";
import {
  canonicalName,
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import type { BlobSource, ImageTarget, PullProgress } from "../../specs/image/registry.ts";
import { planRemoval, prunedReferences } from "../../specs/image/removal.ts";
import { readArchive, readArchiveFor } from "./archive.ts";
import { type CatalogOptions, type ImageCatalog, openImageCatalog } from "./catalog.ts";
import { CatalogCollection } from "./collectable-images.ts";
import { spoolArchive } from "./content/archive-spool.ts";
import { computeDigest } from "./content/content-store.ts";
import { loadImageContents } from "./contents.ts";
import { checkCandidates, decompress, withRoomChecks } from "./guarded-archive.ts";
import type { Hold } from "./holds.ts";
import { CatalogWorkspace } from "./image-workspace.ts";
import { ensureLayerBlobs, makeRoomForArchives, type Pack } from "./layers/layer-blobs.ts";
import { readLayeredFile } from "./layers/layered-files.ts";
import { withUnpacked } from "./layers/unpack-image.ts";
import { referenceOrNull } from "./names.ts";
import { createImage, type NewImage } from "./new-image.ts";
import { displayBytes } from "./records.ts";
import { type SavedImage, saveImages } from "./save.ts";
import { sharedBlobs } from "./shared-blobs.ts";
import { storeCandidates } from "./store-archive.ts";
import { pullImage } from "./transfer/pull.ts";
import { pushImage, tagsToPush } from "./transfer/push.ts";

/**
 * Limits of the in-memory file cache. It exists because every container start reads the image's
 * user database.
 */
const cachedFilesMax = 128;
const cachedFileBytesMax = 16 * 1024;

export interface ImageStoreOptions extends CatalogOptions {
  /**
   * Maximum number of layers of one image to push concurrently. If absent or 0, the default
   * applies.
   */
  readonly uploadsMax?: number;
  readonly pack: Pack;
  /** The CPU architecture, as reported by `uname -m`. */
  readonly machine: string;
}

/**
 * Opens the image store of a data root. Throws an error with the file name if a file is corrupt.
 */
export async function openImageStore(options: ImageStoreOptions): Promise<ImageStore> {
  const temporaryRoot = join(options.dataRoot, "images", "tmp");
  // Remove the leftovers of builds that were interrupted by a crash.
  for (const name of await listManagedEntries(temporaryRoot, "images/tmp")) {
    await unmountAllBelow(join(temporaryRoot, name));
    await removeTree(join(temporaryRoot, name));
  }
  await makeDirectories(temporaryRoot, 0o700);
  return new DiskImageStore(options, await openImageCatalog(options), temporaryRoot);
}

class DiskImageStore implements ImageStore {
  readonly blobs: SharedBlobs;
  readonly collection: CollectableImages;
  readonly #options: ImageStoreOptions;
  readonly #catalog: ImageCatalog;
  readonly #temporaryRoot: string;
  readonly #platform: Platform;
  /**
   * Cached files, keyed by image ID and path. Images are immutable, so entries never go stale. Null
   * means that the file does not exist.
   */
  readonly #fileCache = new Map<string, Promise<Uint8Array | null>>();
  /** The archives for earlier revisions are made one by one, so that each sees the space that is left. */
  readonly #earlierCopies = new SerialQueue();
  #listener: (event: ImageEvent) => void = () => {};
  #pruning = false;

  constructor(options: ImageStoreOptions, catalog: ImageCatalog, temporaryRoot: string) {
    this.#options = options;
    this.#catalog = catalog;
    this.blobs = sharedBlobs(catalog);
    this.collection = new CatalogCollection(catalog, options, (event) => this.#listener(event));
    this.#temporaryRoot = temporaryRoot;
    this.#platform = normalizePlatform({ os: "linux", architecture: options.machine, variant: "" });
  }

  list(): Promise<readonly Image[]> {
    return Promise.resolve(this.#catalog.list());
  }

  async get(reference: string, platform: string | null = null): Promise<Image> {
    const image = this.#catalog.get(reference);
    const requestedPlatform = platform && parsePlatform(platform, this.#platform);
    const problem = requestedPlatform && platformProblem(image, reference, requestedPlatform);
    if (problem) throw failure("not-found", problem);
    return image;
  }

  find(reference: string): Image | null {
    return this.#catalog.find(reference);
  }

  unpack(image: Image): Promise<void> {
    return withUnpacked(this.#catalog, image.id, async () => {});
  }

  layerDirectories(image: Image): readonly string[] {
    const { diffIds } = image;
    // overlayfs rejects a duplicate directory. Keep the topmost of identical layers, which hides
    // the others.
    return diffIds
      .filter((diffId, index) => !diffIds.includes(diffId, index + 1))
      .map((diffId) => this.#catalog.layers.directory(diffId));
  }

  async readFile(image: Image, path: string): Promise<Uint8Array | null> {
    const key = `${image.id} ${path}`;
    const cached = this.#fileCache.get(key);
    if (cached !== undefined) return await cached;
    // Cache the promise, because the tasks of a service request the file at the same time.
    const reading = withUnpacked(this.#catalog, image.id, () =>
      readLayeredFile(this.layerDirectories(image), path),
    );
    if (this.#fileCache.size >= cachedFilesMax) this.#fileCache.clear();
    this.#fileCache.set(key, reading);
    try {
      const file = await reading;
      if ((file?.byteLength ?? 0) > cachedFileBytesMax) this.#fileCache.delete(key);
      return file;
    } catch (error) {
      this.#fileCache.delete(key);
      throw error;
    }
  }

  totalLayerBytes(imageIds?: ReadonlySet<string>): number {
    return this.#catalog.totalLayerBytes(imageIds);
  }

  async usage(): Promise<ReadonlyMap<string, ImageUsage>> {
    return this.#catalog.usage();
  }

  async history(reference: string, platform: string | null): Promise<readonly ImageStep[]> {
    const image = await this.get(reference, platform);
    const lineage = this.#catalog.lineage(image.id);
    const layers = this.#catalog.record(image.id)?.layers ?? [];
    const bytes = layers.map(displayBytes);
    return computeHistory(image, bytes, lineage);
  }

  async contents(
    reference: string,
    onRemoved?: () => void,
    copy?: CopyKind,
  ): Promise<ImageContents> {
    const load = () => this.#loadContents(reference, onRemoved, copy);
    if (copy !== "earlier") return await load();
    return await this.#earlierCopies.run(async () => {
      const contents = await load();
      await this.#removeArchivedLayers(contents).catch((error: unknown) => {
        this.#options.log.warn({ error: errorMessage(error) }, "removing unpacked layers failed");
      });
      return contents;
    });
  }

  /** Removes the idle layers that these archives can restore, so that the image takes its space only once. */
  async #removeArchivedLayers({ layers }: ImageContents): Promise<void> {
    const archived = new Set(layers.map(({ blob }) => blob.digest));
    for (const { diffId } of this.collection.listIdleLayers())
      if (archived.has(diffId)) await this.collection.removeIdleLayer(diffId);
  }

  async #loadContents(
    reference: string,
    onRemoved?: () => void,
    copy?: CopyKind,
  ): Promise<ImageContents> {
    const { content, holds } = this.#catalog;
    const { id } = this.#catalog.get(reference);
    const hold = holds.begin();
    const directory = this.#temporaryPath();
    try {
      hold.add(id);
      await makeRoomForArchives(this.#catalog, id, copy);
      const record = await ensureLayerBlobs(this.#catalog, this.#options.pack, id, hold, directory);
      await this.#catalog.keepArchives(record);
      const contents = await loadImageContents(content, record, () => this.#release(hold));
      if (onRemoved === undefined) return contents;
      if (!this.#catalog.has(id)) throw failure("not-found", `No such image: ${id}`);
      hold.endWithImage(id, onRemoved);
      return contents;
    } catch (error) {
      this.#release(hold);
      throw error;
    } finally {
      await removeRecursively(directory);
    }
  }

  verifies(digest: Digest): boolean {
    return this.#catalog.fetcher.verifies(digest);
  }

  holds(digest: Digest): boolean {
    return this.#catalog.content.has(digest);
  }

  async openBlob(digest: Digest, offset: number): Promise<AsyncIterable<Uint8Array>> {
    return await this.#catalog.content.open(digest, offset);
  }

  setUsageLookup(uses: (imageId: string) => readonly ImageUse[]): void {
    this.#catalog.setUsageLookup(uses);
  }

  setListener(listener: (event: ImageEvent) => void): void {
    this.#listener = listener;
  }

  async *pull(
    text: string,
    source: BlobSource,
    {
      platform,
      signal,
      isOwn: isSwarmLocal = false,
      isForTask = false,
      isCopy = false,
      verifiesDigest = false,
      withoutName: onUntaggedImage,
    }: PullOptions,
  ): AsyncGenerator<PullProgress> {
    const catalog = this.#catalog;
    const reference = withDefaultTag(parseReference(text));
    const name = familiarReference(reference);
    const statusLine = { id: "", current: null, total: null };
    if (reference.digest !== null && catalog.has(reference.digest)) {
      // The reference is pinned by image ID, which a registry cannot resolve.
      if (!isForTask) await catalog.giveToUser(reference.digest);
      yield { ...statusLine, status: `Status: Image is up to date for ${name}` };
      return;
    }
    const requestedPlatform = parsePlatform(platform ?? "", this.#platform);
    const hold = catalog.holds.begin();
    let digestsToDelete: readonly Digest[] = [];
    let isComplete = false;
    try {
      const { clock } = this.#options;
      const context = { catalog, clock, hold, isCopy };
      const pulled = yield* pullImage(context, reference, source, {
        platform: requestedPlatform,
        signal,
        verifiesDigest,
      });
      const { configBytes, config, blobs, packedSizes, digest, manifests } = pulled;
      const { id, newer } = await catalog.runExclusive(async () => {
        const previousId = catalog.lookUp(reference);
        const isNew = !catalog.has(computeDigest(configBytes));
        const image = await catalog.storeImage(configBytes, config, {
          blobs,
          packedSizes,
          manifests,
          parent: null,
        });
        if (!isForTask) catalog.names.origins.giveToUser(image, reference.digest === null);
        else if (isNew) catalog.names.origins.addFetched(image, previousId, clock.now());
        onUntaggedImage?.(image);
        if (onUntaggedImage !== undefined) return { id: image, newer: true };
        // As in Docker, pulling by digest does not create a tag.
        const tag = reference.digest === null ? reference.tag : null;
        const named = { ...reference, tag };
        const pin = isSwarmLocal && tag !== null ? null : digest;
        // A registry's image that replaces one of the swarm's own must also replace its copies.
        const isDecision = isSwarmLocal
          ? !isForTask
          : previousId !== image && catalog.names.findLastTime(named) !== null;
        if (tag !== null && isDecision)
          catalog.names.assign(named, image, clock.now(), pin, isSwarmLocal);
        else catalog.names.set(named, image, pin, isSwarmLocal);
        await catalog.names.save();
        return { id: image, newer: previousId !== image };
      });
      isComplete = true;
      this.#listener({ action: "pull", imageId: id, name });
      yield { ...statusLine, status: `Digest: ${digest}` };
      const outcome = newer ? "Downloaded newer image" : "Image is up to date";
      yield { ...statusLine, status: `Status: ${outcome} for ${name}` };
      const problem = platform && platformProblem(config, name, requestedPlatform);
      if (problem) yield { ...statusLine, status: `WARNING: ${problem}` };
    } catch (error) {
      if (isDiskFull(error) || error instanceof NoRoom) digestsToDelete = hold.digests();
      throw toDiskFullError(error, `pulling ${name}`);
    } finally {
      hold.release();
      if (!isComplete) {
        await catalog.runExclusive(() => catalog.removeUnused(digestsToDelete));
        catalog.scheduleCleanup();
      }
    }
  }

  async *push(
    text: string,
    target: ImageTarget,
    signal: AbortSignal,
  ): AsyncGenerator<PullProgress | PushedTag> {
    const { pack, clock, uploadsMax } = this.#options;
    const catalog = this.#catalog;
    const reference = parseReference(text);
    const statusLine = { id: "", current: null, total: null };
    yield { ...statusLine, status: `The push refers to repository [${canonicalName(reference)}]` };
    for (const tag of tagsToPush(catalog, reference)) {
      const tagged = { ...reference, tag };
      const hold = catalog.holds.begin();
      const directory = await this.#temporaryDirectory();
      const context = { catalog, pack, clock, random: systemRandom, hold, directory, signal };
      try {
        const pushed = yield* pushImage({ ...context, uploadsMax }, tagged, target);
        this.#listener({
          action: "push",
          imageId: catalog.lookUp(tagged) ?? "",
          name: familiarReference(tagged),
        });
        const { digest, size } = pushed;
        yield { ...statusLine, status: `${tag}: digest: ${digest} size: ${size}` };
        yield pushed;
      } catch (error) {
        throw toDiskFullError(error, `pushing ${familiarReference(tagged)}`);
      } finally {
        this.#release(hold);
        await removeRecursively(directory);
      }
    }
  }

  async *load(
    archive: AsyncIterable<Uint8Array>,
    platform: string | null = null,
    { guard, noteNames }: LoadOptions = {},
  ): AsyncGenerator<string> {
    const platforms = parsePlatforms(platform, this.#platform);
    const directory = await this.#temporaryDirectory();
    try {
      const bytes = guard ? withRoomChecks(decompress(archive), guard.requireRoom) : archive;
      const spooled = await spoolArchive(bytes, directory, async (file, destination) => {
        await this.#options.unpack(file, null, destination, null);
      });
      const candidates = await (platforms.length === 0
        ? readArchive(spooled, this.#platform)
        : readArchiveFor(spooled, platforms));
      noteNames?.(candidates.flatMap(({ tags }) => tags));
      const hasLayer = (diffId: Digest) => this.#catalog.layers.size(diffId) !== null;
      if (guard) await checkCandidates(candidates, guard, hasLayer);
      const loaded = await this.#catalog.runExclusive(() =>
        storeCandidates(this.#catalog, candidates, guard !== undefined, this.#options.clock.now()),
      );
      for (const { id, tags, replaced } of loaded) {
        for (const [tag, oldId] of replaced) {
          yield `The image ${tag} already exists, renaming the old one with ID ${oldId} to empty string`;
        }
        for (const name of tags.length > 0 ? tags : [id]) {
          this.#listener({ action: "load", imageId: id, name });
          yield tags.length > 0 ? `Loaded image: ${name}` : `Loaded image ID: ${name}`;
        }
      }
    } finally {
      await removeRecursively(directory);
    }
  }

  async *save(
    references: readonly string[],
    platform: string | null,
    names?: readonly string[],
  ): AsyncGenerator<Uint8Array> {
    const tagsByImageId = new Map<Digest, Set<string>>();
    const imagesByReference = new Map<string, Image>();
    for (const reference of references) {
      const parsed = referenceOrNull(reference);
      const isRepository = parsed !== null && parsed.tag === null && parsed.digest === null;
      const repositoryTags = isRepository ? this.#catalog.names.tagsIn(parsed) : [];
      // An image ID or digest reference adds no tag to the archive.
      const tags =
        parsed !== null && parsed.tag !== null ? [familiarReference(parsed)] : repositoryTags;
      for (const tag of tags.length > 0 ? tags : [reference]) {
        const image = await this.get(tag);
        const { id } = image;
        imagesByReference.set(tag, image);
        const names = tagsByImageId.get(id) ?? new Set();
        tagsByImageId.set(id, names);
        if (tags.length > 0) names.add(tag);
      }
    }
    requirePlatforms(imagesByReference, parsePlatforms(platform, this.#platform));
    const hold = this.#catalog.holds.begin();
    const directory = this.#temporaryPath();
    try {
      const images: SavedImage[] = [];
      for (const [id, tags] of tagsByImageId) {
        const createdAtMs = this.#catalog.image(id).createdAt ?? 0;
        const record = await ensureLayerBlobs(
          this.#catalog,
          this.#options.pack,
          id,
          hold,
          directory,
        );
        images.push({ record, tags: names ?? [...tags], createdAtMs });
      }
      yield* saveImages(this.#catalog.content, images);
      for (const { record, tags } of images) {
        for (const name of tags.length > 0 ? tags : [record.id]) {
          this.#listener({ action: "save", imageId: record.id, name });
        }
      }
    } finally {
      this.#release(hold);
      await removeRecursively(directory);
    }
  }

  async createWorkspace(): Promise<ImageWorkspace> {
    const directory = await this.#temporaryDirectory();
    return new CatalogWorkspace(this.#catalog, directory, this.#options.clock, (imageId) =>
      this.#listener({ action: "create", imageId, name: imageId }),
    );
  }

  async importRoot(
    archive: AsyncIterable<Uint8Array>,
    options: ImportOptions,
    guard?: ArchiveGuard,
  ): Promise<string> {
    const reference = parseOptionalName(options.reference);
    guard?.checkNames(reference === null ? [] : [familiarReference(reference)]);
    if (reference?.digest) throw failure("invalid", "cannot import digest reference");
    const platform = parsePlatform(options.platform ?? "", this.#platform);
    if (platform.os !== "linux") {
      throw failure(
        "invalid",
        `importing an image for ${platform.os}: operating system is not supported`,
      );
    }
    const id = await this.#createImage("importing the image", {
      layer: guard ? withRoomChecks(decompress(archive), guard.requireRoom, true) : archive,
      parent: null,
      platform,
      run: applyChanges(emptyImageConfig, options.changes),
      author: "",
      comment: options.message,
      createdBy: "",
      reference,
    });
    this.#listener({ action: "import", imageId: id, name: id });
    if (reference !== null) {
      this.#listener({ action: "tag", imageId: id, name: familiarReference(reference) });
    }
    return id;
  }

  async commit(
    layer: AsyncIterable<Uint8Array> | null,
    { parentId, reference: name, ...settings }: CommitOptions,
  ): Promise<string> {
    const parent = this.#catalog.get(parentId);
    const reference = parseOptionalName(name);
    if (reference?.digest) {
      throw failure("invalid", "refusing to create a tag with a digest reference");
    }
    const { os, architecture, variant } = parent;
    const platform = { os, architecture, variant };
    const operation = "creating an image from the container";
    const id = await this.#createImage(operation, {
      ...settings,
      layer,
      parent,
      platform,
      reference,
    });
    this.#listener({ action: "create", imageId: id, name: id });
    if (reference !== null) {
      this.#listener({ action: "tag", imageId: id, name: familiarReference(reference) });
    }
    return id;
  }

  async tag(reference: string, target: string): Promise<void> {
    const parsed = parseTargetName(target);
    if (parsed.digest !== null) {
      throw failure("invalid", "refusing to create a tag with a digest reference");
    }
    await this.#catalog.runExclusive(async () => {
      const { id } = this.#catalog.get(reference);
      this.#catalog.names.assign(parsed, id, this.#options.clock.now());
      this.#catalog.names.origins.giveToUser(id, true);
      await this.#catalog.names.save();
      this.#listener({ action: "tag", imageId: id, name: familiarReference(parsed) });
    });
  }

  async remove(reference: string, options: RemovalOptions): Promise<readonly RemovedImage[]> {
    const catalog = this.#catalog;
    return await catalog.runExclusive(async () => {
      const { id } = await this.get(reference, options.platform ?? null);
      const parsed = referenceOrNull(reference);
      const byName = parsed !== null && catalog.names.lookUp(parsed) === id;
      // If the reference has a digest, its tag is ignored.
      const effectiveReference = parsed?.digest ? { ...parsed, tag: null } : parsed;
      const name =
        byName && effectiveReference !== null
          ? familiarReference(withDefaultTag(effectiveReference))
          : null;
      const removed: RemovedImage[] = [];
      const steps = planRemoval(catalog.relations, { id, name, reference, ...options });
      for (const step of steps) {
        if ("untag" in step) {
          const isDeleted = steps.some((other) => "remove" in other && other.remove === step.id);
          await catalog.names.remove(step.untag, isDeleted);
          removed.push({ untagged: step.untag });
          this.#listener({ action: "untag", imageId: step.id, name: step.untag });
        } else {
          removed.push({ deleted: step.remove });
          for (const chain of await catalog.deleteImage(step.remove))
            removed.push({ deleted: chain });
          this.#listener({ action: "delete", imageId: step.remove, name: step.remove });
        }
      }
      return removed;
    });
  }

  async prune({ danglingOnly, fits, retained = new Set() }: PruneOptions) {
    if (this.#pruning) throw failure("conflict", "a prune operation is already running");
    this.#pruning = true;
    try {
      const bytesBefore = this.totalLayerBytes();
      const removed: RemovedImage[] = [];
      for (const image of this.#catalog.list()) {
        const { id, tags } = image;
        if ((danglingOnly && tags.length > 0) || !fits(image) || retained.has(id)) continue;
        for (const name of prunedReferences(this.#catalog.relations, id)) {
          // Removing the previous name may have removed this one too.
          if (this.#catalog.find(name)?.id !== id) continue;
          try {
            removed.push(...(await this.remove(name, { force: false, prune: true, retained })));
          } catch (error) {
            if (!(error instanceof ShoalError && error.code === "conflict")) throw error;
          }
        }
      }
      return { removed, reclaimedBytes: bytesBefore - this.totalLayerBytes() };
    } finally {
      this.#pruning = false;
    }
  }

  /** Releases a hold and removes the blobs that only it needed. */
  #release(hold: Hold): void {
    const digests = hold.digests();
    hold.release();
    const { log } = this.#options;
    this.#catalog
      .runExclusive(() => this.#catalog.removeUnused(digests))
      .catch((error: unknown) => log.warn({ error: errorMessage(error) }, "removing blobs failed"));
  }

  #temporaryPath(): string {
    return join(this.#temporaryRoot, randomBytes(8).toString("hex"));
  }

  async #temporaryDirectory(): Promise<string> {
    const directory = this.#temporaryPath();
    await makeDirectories(directory, 0o700);
    return directory;
  }

  async #createImage(operation: string, image: NewImage): Promise<Digest> {
    const { unpack, pack, clock } = this.#options;
    const directory = await this.#temporaryDirectory();
    try {
      return await createImage({ catalog: this.#catalog, unpack, pack, clock, directory }, image);
    } catch (error) {
      throw toDiskFullError(error, operation);
    } finally {
      await removeRecursively(directory);
    }
  }
}

/** Parses the optional name of a new image. The tag defaults to `latest`. */
function parseOptionalName(text: string | null): Reference | null {
  return text === null ? null : parseTargetName(text);
}

function parseTargetName(text: string): Reference {
  const reference = withDefaultTag(parseReference(text));
  // `sha256:abc` would be mistaken for an image ID.
  if (familiarName(reference) === "sha256") {
    throw failure("invalid", "refusing to create an ambiguous tag using digest algorithm as name");
  }
  return reference;
}
