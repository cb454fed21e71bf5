/** The interface of a node's image store, used by the engine and the Engine API. */

import type { ArchiveGuard, LoadOptions } from "../../backend/images.ts";
import type { CopyKind } from "../../model/disk-reserve.ts";
import type { Image, ImageConfig, ImageStep, ImageUsage } from "../../model/image.ts";
import type { PushedTag } from "../../model/registry.ts";
import type { CollectableImages } from "./collectable-images.ts";
import type { ConfigFile } from "./config.ts";
import type { ContentStore, Digest } from "./content-store.ts";
import type { BlobSource, Descriptor, ImageTarget, PullProgress } from "./registry.ts";

/** A container's use of an image. */
export interface ImageUse {
  readonly containerId: string;
  readonly running: boolean;
  /** True for the container of a task that has ended, which never runs again. */
  readonly isFinishedTask?: boolean;
  /** The image reference with which the container was created. */
  readonly reference?: string;
}
export interface LayerSize {
  /** The length of the uncompressed tar. */
  readonly bytes: number;
  /**
   * The total size of the layer's files, which Docker displays. Absent for layers unpacked by
   * release 0.1.0.
   */
  readonly fileBytes?: number;
}
export interface ImageEvent {
  readonly action:
    | "create"
    | "load"
    | "save"
    | "import"
    | "pull"
    | "push"
    | "tag"
    | "untag"
    | "delete";
  readonly imageId: string;
  /** The short form of the reference, or the image ID. */
  readonly name: string;
}
export interface ImportOptions {
  readonly reference: string | null;
  /** Dockerfile instructions (specs/image/changes.ts). */
  readonly changes: readonly string[];
  readonly message: string;
  /** A platform such as `linux/arm64`, or null for this node's platform. */
  readonly platform: string | null;
}
/** Options for creating an image from a container's changes. */
export interface CommitOptions {
  /** The ID of the image that the container was created from. */
  readonly parentId: string;
  readonly container?: Image["container"];
  readonly run: ImageConfig;
  readonly author: string;
  readonly comment: string;
  /** The command that made the changes. */
  readonly createdBy: string;
  readonly reference: string | null;
}
export interface PullOptions {
  /** A platform such as `linux/arm64`, or null for this node's platform. */
  readonly platform: string | null;
  readonly signal: AbortSignal;
  /**
   * True if the source is another node and the image is not known to be in any registry. A pull by
   * tag then records no digest for the image. A pull by digest records the digest as local.
   */
  readonly isOwn?: boolean;
  /** True if Shoal fetches the image for a task, so that garbage collection may remove it. */
  readonly isForTask?: boolean;
  /**
   * True if the node only keeps a copy. The layers are then verified, but not unpacked, and the pull
   * throws NoRoom instead of using the disk's reserve.
   */
  readonly isCopy?: boolean;
  /**
   * Requests a digest from the source even if its manifest exists locally, because the repository
   * may not have it.
   */
  readonly verifiesDigest?: boolean;
  /** If set, the pull does not tag the image and passes its ID to this function instead. */
  readonly withoutName?: (imageId: string) => void;
}
/**
 * The blobs of an image, for transfer to a registry or another node. They are retained until
 * `release` is called.
 */
export interface ImageContents {
  readonly id: Digest;
  readonly config: Descriptor;
  /** The layers, lowest first. */
  readonly layers: readonly { readonly diffId: Digest; readonly blob: Descriptor }[];
  /** The original manifest that lists these blobs, or null if the image has none. */
  readonly manifest: { readonly descriptor: Descriptor; readonly bytes: Uint8Array } | null;
  release(): void;
}
/**
 * The workspace of a build. Its layers are retained until `release`, after which only those that
 * belong to an image remain.
 */
export interface ImageWorkspace {
  /** A temporary directory on the same filesystem as the layers. `release` deletes it. */
  readonly directory: string;
  /**
   * Retains a local layer and returns its size in bytes. Returns null if the layer does not exist.
   */
  layerBytes(diffId: Digest): number | null;
  /** Returns the directories of the unpacked layers, lowest first. */
  layerDirectories(diffIds: readonly Digest[]): readonly string[];
  /**
   * Moves an unpacked layer or an overlayfs upper directory into the store. It must be on the same
   * filesystem as the layers.
   */
  adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void>;
  /**
   * Creates an image from local layers and returns its ID. A temporary image is removed by
   * `release` unless it is in use by then. Garbage collection may remove a cache image afterwards.
   */
  createImage(
    config: ConfigFile,
    options: {
      readonly parentId: Digest | null;
      readonly isTemporary: boolean;
      readonly isCache?: boolean;
      /** True if the cache is also removed once it has been unused for as long as a fetched image. */
      readonly expires?: boolean;
    },
  ): Promise<Digest>;
  /** Keeps an existing image unchanged, also if it is the temporary image of another build. */
  keepImage(id: Digest): Promise<void>;
  /** Unpacks an image, and protects it from garbage collection until `release`. */
  useImage(id: Digest): Promise<void>;
  /** Marks an image as the result of the build, which is no longer only a cache. */
  giveToUser(id: Digest): Promise<void>;
  release(): Promise<void>;
}
export interface RemovalOptions {
  readonly force: boolean;
  /** Also removes untagged parent images. */
  readonly prune: boolean;
  /** If set, an image for another platform is treated as not found. */
  readonly platform?: string | null;
  /** The IDs of parent images that must not be removed. */
  readonly retained?: ReadonlySet<string>;
  /** If true, the `shoal-source` tags do not keep the image, and are removed with it. */
  readonly withSourceTags?: boolean;
}
export interface PruneOptions {
  /** Removes only untagged images. */
  readonly danglingOnly: boolean;
  readonly fits: (image: Image) => boolean;
  /** The IDs of images that must not be removed or untagged. */
  readonly retained?: ReadonlySet<string>;
}
export type RemovedImage = { readonly untagged: string } | { readonly deleted: string };

/**
 * Access to the blob store for other components, so that identical contents are stored once. They
 * must list the blobs that they need through the store's `neededElsewhere` option.
 */
export interface SharedBlobs
  extends Pick<ContentStore, "has" | "put" | "adopt" | "get" | "open" | "path"> {
  /** Downloads a blob from a registry in the same way as a pull. */
  fetch(descriptor: Descriptor, source: BlobSource, signal: AbortSignal): Promise<void>;
  /** Deletes the blobs in `digests` that are no longer needed. */
  deleteUnused(digests: readonly Digest[]): Promise<void>;
}

/**
 * A reference is an image ID, a unique ID prefix or a name. Methods throw ShoalError with Docker's
 * wording.
 */
export interface ImageStore {
  readonly blobs: SharedBlobs;
  readonly collection: CollectableImages;
  list(): Promise<readonly Image[]>;
  /**
   * If a platform such as `linux/arm64` is given, an image for another platform is treated as not
   * found. The same applies to the methods below.
   */
  get(reference: string, platform?: string | null): Promise<Image>;
  /**
   * Loads an archive and yields one line per image. The load is atomic: a corrupt archive leaves
   * nothing behind.
   */
  load(
    archive: AsyncIterable<Uint8Array>,
    platform?: string | null,
    options?: LoadOptions,
  ): AsyncIterable<string>;
  /** Writes an archive that any Docker version can load. A name without a tag means `latest`. */
  save(
    references: readonly string[],
    platform: string | null,
    /** The names to record in the archive instead of the images' own tags. */
    names?: readonly string[],
  ): AsyncIterable<Uint8Array>;
  history(reference: string, platform: string | null): Promise<readonly ImageStep[]>;
  /**
   * Pulls an image from `source` and yields Docker's progress lines, starting once the manifest has
   * been fetched. Data from an interrupted pull is reused by the next one.
   */
  pull(reference: string, source: BlobSource, options: PullOptions): AsyncIterable<PullProgress>;
  /**
   * Pushes one tag, or all tags of a repository. Yields Docker's progress lines and the digest of
   * each pushed tag. An image that was pulled from a registry keeps its digest.
   */
  push(
    reference: string,
    target: ImageTarget,
    signal: AbortSignal,
  ): AsyncIterable<PullProgress | PushedTag>;
  createWorkspace(): Promise<ImageWorkspace>;
  /** Imports a root filesystem archive and returns the image ID. */
  importRoot(
    archive: AsyncIterable<Uint8Array>,
    options: ImportOptions,
    guard?: ArchiveGuard,
  ): Promise<string>;
  /**
   * Creates an image and returns its ID. `layer` is a tar archive with whiteouts, or null if no
   * files changed.
   */
  commit(layer: AsyncIterable<Uint8Array> | null, options: CommitOptions): Promise<string>;
  tag(reference: string, target: string): Promise<void>;
  remove(reference: string, options: RemovalOptions): Promise<readonly RemovedImage[]>;
  /** Removes images that no container or other image needs. */
  prune(options: PruneOptions): Promise<{
    readonly removed: readonly RemovedImage[];
    readonly reclaimedBytes: number;
  }>;
  /** Returns the disk usage of each image, keyed by image ID. */
  usage(): Promise<ReadonlyMap<string, ImageUsage>>;

  /**
   * Returns the blobs of an image for a push. Layers that exist only unpacked are archived again.
   * If the new archives differ from the originals, the pushed image has a different ID. With
   * `onRemoved`, the blobs are retained only until the image is removed, which calls it. With
   * `copy`, they are for a second copy, which can wait if the disk has no room for them.
   */
  contents(reference: string, onRemoved?: () => void, copy?: CopyKind): Promise<ImageContents>;
  /** Returns true if the complete blob (a layer archive, configuration or manifest) is stored. */
  holds(digest: Digest): boolean;
  /**
   * Returns true if the blob has been downloaded completely and is being verified, so it will be
   * available soon.
   */
  verifies(digest: Digest): boolean;
  /** Streams a blob from `offset`, for a registry or another node. Throws "not-found". */
  openBlob(digest: Digest, offset: number): Promise<AsyncIterable<Uint8Array>>;

  /** Looks up an image synchronously, so that a container can claim it before it can be removed. */
  find(reference: string): Image | null;
  /**
   * Unpacks the layers that the node has only as blobs. They stay unpacked while a container other
   * than a finished task uses the image.
   */
  unpack(image: Image): Promise<void>;
  /** Returns the directories of the layers, lowest first. Call `unpack` before reading them. */
  layerDirectories(image: Image): readonly string[];
  /**
   * Reads a file from the image's merged layers, or returns null if it does not exist. Symlinks
   * resolve inside the image. Files larger than 1 MiB are rejected.
   */
  readFile(image: Image, path: string): Promise<Uint8Array | null>;
  /** Returns the total unpacked size of the layers of all or some images, counting each layer once. */
  totalLayerBytes(imageIds?: ReadonlySet<string>): number;
  /**
   * Sets the function that lists the containers using an image ID. It is called before an image is
   * removed.
   */
  setUsageLookup(uses: (imageId: string) => readonly ImageUse[]): void;
  setListener(listener: (event: ImageEvent) => void): void;
}
