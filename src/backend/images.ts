/** The backend contract for images. */
import type { Image, ImageStep, ImageUsage } from "../model/image.ts";

export type RemovedImage = { readonly untagged: string } | { readonly deleted: string };
/** The rules for the archive of a user who is limited to some stacks. Each method throws to refuse it. */
export interface ArchiveGuard {
  /** Receives the tags of each image, before anything is stored. */
  checkNames(names: readonly string[]): void;
  /** Checks that the disk can take this many further bytes. */
  requireRoom(bytes: number): Promise<void>;
}
export interface LoadOptions {
  /** Receives all tags in the archive, before they are checked. */
  readonly noteNames?: (names: readonly string[]) => void;
  readonly guard?: ArchiveGuard;
}
export interface ImageBackend {
  list(): Promise<readonly Image[]>;
  /**
   * Returns an image. In this and the following methods, a `platform` such as `linux/arm64` makes
   * images for other platforms count as not found.
   */
  get(reference: string, platform?: string | null): Promise<Image>;
  /**
   * Loads a docker-archive or OCI layout tar in any compression that Docker supports. Yields
   * "Loaded image: NAME" for each image. If the archive is corrupt, it throws and keeps nothing
   * from it.
   */
  load(
    archive: AsyncIterable<Uint8Array>,
    platform?: string | null,
    options?: LoadOptions,
  ): AsyncIterable<string>;
  /**
   * Returns an archive that any Docker version can load. Here and in `load`, `platform` may be a
   * comma-separated list.
   */
  save(references: readonly string[], platform: string | null): AsyncIterable<Uint8Array>;
  /** Returns the image's history, newest step first. */
  history(reference: string, platform: string | null): Promise<readonly ImageStep[]>;
  /**
   * Imports a root filesystem tar archive and returns the image ID. `changes` are Dockerfile
   * instructions that change only the image configuration.
   */
  importRoot(
    archive: AsyncIterable<Uint8Array>,
    options: {
      readonly reference: string | null;
      readonly changes: readonly string[];
      readonly message: string;
      readonly platform: string | null;
    },
    guard?: ArchiveGuard,
  ): Promise<string>;
  tag(reference: string, target: string): Promise<void>;
  remove(
    reference: string,
    options: {
      readonly force: boolean;
      /** Whether to also remove untagged parent images. */
      readonly prune: boolean;
      readonly platform?: string | null;
      /** The IDs of parent images that must not be removed. */
      readonly retained?: ReadonlySet<string>;
      /** If true, the `shoal-source` tags do not keep the image, and are removed with it. */
      readonly withSourceTags?: boolean;
    },
  ): Promise<readonly RemovedImage[]>;
  /** Removes the images that match the filter and are not used by a container or another image. */
  prune(options: {
    readonly danglingOnly: boolean;
    readonly fits: (image: Image) => boolean;
    /** The IDs of images that must not be removed or untagged. */
    readonly retained?: ReadonlySet<string>;
  }): Promise<{ readonly removed: readonly RemovedImage[]; readonly reclaimedBytes: number }>;
  /** Returns the usage of each image, keyed by image ID. */
  usage(): Promise<ReadonlyMap<string, ImageUsage>>;
}
