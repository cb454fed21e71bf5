/** The images of one node: what a store of them promises to the engine and to the Engine API. */
import type { Image, ImageConfig, ImageStep, ImageUsage } from "../../model/image.ts";
import type { PushedTag } from "../../model/registry.ts";
import type { ConfigFile } from "./config.ts";
import type { ContentStore, Digest } from "./content-store.ts";
import type { BlobSource, Descriptor, ImageTarget, PullProgress } from "./registry.ts";

/** A container's hold on an image. */
export interface ImageUse {
  readonly containerId: string;
  readonly running: boolean;
  /** The name by which the container was created. */
  readonly reference?: string;
}
export interface LayerSize {
  /** The length of the uncompressed tar. */
  readonly bytes: number;
  /** The sum of the sizes of its files, which Docker shows. Absent for layers that release 0.1.0 unpacked. */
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
  /** Familiar reference, or the id. */
  readonly name: string;
}
export interface ImportOptions {
  readonly reference: string | null;
  /** Dockerfile instructions (image/format/changes.ts). */
  readonly changes: readonly string[];
  readonly message: string;
  /** `linux/arm64`; null: this node's. */
  readonly platform: string | null;
}
/** An image that is made of what a container changed. */
export interface CommitOptions {
  /** Id of the image that the container was made from. */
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
  /** `linux/arm64`; null: this node's. */
  readonly platform: string | null;
  readonly signal: AbortSignal;
  /** The source is a node, and no registry is known to have the image. A tag gets no digest, and a digest is recorded as local. */
  readonly isOwn?: boolean;
  /** Asks the source for a digest even if its manifest is here, because the repository may not have it. */
  readonly verifiesDigest?: boolean;
  /** If set, the pull changes no name and passes the image ID to this function instead. */
  readonly withoutName?: (imageId: string) => void;
}
/** An image as a registry or another node takes it. Its blobs stay here until `release`. */
export interface ImageContents {
  readonly id: Digest;
  readonly config: Descriptor;
  /** Lowest first. */
  readonly layers: readonly { readonly diffId: Digest; readonly blob: Descriptor }[];
  /** The manifest that it came with, which names these blobs; null: it came without. */
  readonly manifest: { readonly descriptor: Descriptor; readonly bytes: Uint8Array } | null;
  release(): void;
}
/** Layers and images that a build makes. Its layers stay until `release`, and then those that an image has. */
export interface ImageWork {
  /** For files of this work, on the disk of the layers; goes at `release`. */
  readonly directory: string;
  /** Bytes of a layer that is here, which then stays; null: it is not. */
  layerBytes(diffId: Digest): number | null;
  /** Unpacked layers, lowest first. */
  layerDirectories(diffIds: readonly Digest[]): readonly string[];
  /** Takes over an unpacked layer, or an upper directory of overlayfs, that lies on the disk of the layers. */
  adopt(unpacked: string, diffId: Digest, size: LayerSize): Promise<void>;
  /** Makes an image of layers that are here; answers its id. A passing one goes at `release` unless somebody has come to need it. */
  keep(
    config: ConfigFile,
    how: { readonly parentId: Digest | null; readonly isPassing: boolean },
  ): Promise<Digest>;
  release(): Promise<void>;
}
export interface RemovalOptions {
  readonly force: boolean;
  /** Parents without name go, too. */
  readonly prune: boolean;
  /** An image for another platform is not found. */
  readonly platform?: string | null;
}
export interface PruneOptions {
  /** Only images without tag. */
  readonly danglingOnly: boolean;
  readonly fits: (image: Image) => boolean;
}
export type RemovedImage = { readonly untagged: string } | { readonly deleted: string };

/** The store of blobs for others than images: equal bytes are there once. What they keep is theirs to name (`neededElsewhere` of the store's options). */
export interface SharedBlobs
  extends Pick<ContentStore, "has" | "put" | "adopt" | "get" | "open" | "path"> {
  /** Brings a blob from a registry, as a pull does. */
  fetch(descriptor: Descriptor, source: BlobSource, signal: AbortSignal): Promise<void>;
  /** Removes those of `digests` that nobody needs any more. */
  drop(digests: readonly Digest[]): Promise<void>;
}

/** References are an id, a unique prefix of one, or a name. Errors are ShoalErrors in docker's words. */
export interface ImageStore {
  readonly blobs: SharedBlobs;
  list(): Promise<readonly Image[]>;
  /** With a platform (`linux/arm64`), an image for another one is not found; so in all that follows. */
  get(reference: string, platform?: string | null): Promise<Image>;
  /** Yields one line for each image. All or nothing: a broken archive leaves nothing behind. */
  load(archive: AsyncIterable<Uint8Array>, platform?: string | null): AsyncIterable<string>;
  /** An archive that every docker loads; a name without tag stands for `latest`. */
  save(
    references: readonly string[],
    platform: string | null,
    /** The names that the archive gives in place of their own tags. */
    names?: readonly string[],
  ): AsyncIterable<Uint8Array>;
  history(reference: string, platform: string | null): Promise<readonly ImageStep[]>;
  /** Brings an image from `source`; yields docker's lines, the first once its manifest is known. What came of a pull that ends early is there for the next one. */
  pull(reference: string, source: BlobSource, options: PullOptions): AsyncIterable<PullProgress>;
  /** Sends the image of a tag, or all tags of a repository; yields docker's lines, and what each tag then stands for. An image that came from a registry keeps its digest. */
  push(
    reference: string,
    target: ImageTarget,
    signal: AbortSignal,
  ): AsyncIterable<PullProgress | PushedTag>;
  work(): Promise<ImageWork>;
  /** Answers the image's id. */
  importRoot(archive: AsyncIterable<Uint8Array>, options: ImportOptions): Promise<string>;
  /** Answers the id of the new image. `layer`: a tar with whiteouts; null: no file has changed. */
  commit(layer: AsyncIterable<Uint8Array> | null, options: CommitOptions): Promise<string>;
  tag(reference: string, target: string): Promise<void>;
  remove(reference: string, options: RemovalOptions): Promise<readonly RemovedImage[]>;
  /** Removes what no container and no other image needs. */
  prune(options: PruneOptions): Promise<{
    readonly removed: readonly RemovedImage[];
    readonly reclaimedBytes: number;
  }>;
  /** By image id. */
  usage(): Promise<ReadonlyMap<string, ImageUsage>>;

  /** For a push. Layers that are here only unpacked are written anew; when that makes other archives, the image has another id there. */
  contents(reference: string): Promise<ImageContents>;
  /** True when the whole blob is here: a layer as it came, a configuration, a manifest. */
  holds(digest: Digest): boolean;
  /** Whether all bytes of the blob have come and are being checked: it is about to be held. */
  verifies(digest: Digest): boolean;
  /** The blob's bytes from `offset` on, for a registry or another node. Throws not-found. */
  openBlob(digest: Digest, offset: number): Promise<AsyncIterable<Uint8Array>>;

  /** At once, from memory: so that a container may take hold of what it found in the same turn. */
  find(reference: string): Image | null;
  /** Unpacked layers, lowest first. */
  layerDirectories(image: Image): readonly string[];
  /** A file as the image's layers show it; null when there is none. Links stay inside the image; refuses files above 1 MiB. */
  readFile(image: Image, path: string): Promise<Uint8Array | null>;
  /** Unpacked bytes of all layers, each counted once. */
  layersBytes(): number;
  /** Sets the function that lists an image's uses by its id; it is called before an image is removed. */
  setUses(uses: (imageId: string) => readonly ImageUse[]): void;
  setListener(listener: (event: ImageEvent) => void): void;
}
