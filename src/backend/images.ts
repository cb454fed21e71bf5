/** The backend contract for images. */
import type { Image, ImageStep, ImageUsage } from "../model/image.ts";

export type RemovedImage = { readonly untagged: string } | { readonly deleted: string };
export interface ImageBackend {
  list(): Promise<readonly Image[]>;
  /** With a platform (`linux/arm64`), an image for another one is not found; so in all that follows. */
  get(reference: string, platform?: string | null): Promise<Image>;
  /** docker-archive or OCI layout, a tar of any compression that docker takes. Yields a line for each image: "Loaded image: NAME". Throws on a broken archive; nothing of it stays. */
  load(archive: AsyncIterable<Uint8Array>, platform?: string | null): AsyncIterable<string>;
  /** An archive that every docker loads. Here and in `load`, `platform` may list several, separated by commas. */
  save(references: readonly string[], platform: string | null): AsyncIterable<Uint8Array>;
  /** Newest step first. */
  history(reference: string, platform: string | null): Promise<readonly ImageStep[]>;
  /** A root file system tar. Answers the image id. `changes`: instructions of a Dockerfile that change no file. */
  importRoot(
    archive: AsyncIterable<Uint8Array>,
    options: {
      readonly reference: string | null;
      readonly changes: readonly string[];
      readonly message: string;
      readonly platform: string | null;
    },
  ): Promise<string>;
  tag(reference: string, target: string): Promise<void>;
  remove(
    reference: string,
    options: {
      readonly force: boolean;
      /** Parents without name go, too. */
      readonly prune: boolean;
      readonly platform?: string | null;
    },
  ): Promise<readonly RemovedImage[]>;
  /** Removes the images that fit and that no container and no other image needs. */
  prune(options: {
    readonly danglingOnly: boolean;
    readonly fits: (image: Image) => boolean;
  }): Promise<{ readonly removed: readonly RemovedImage[]; readonly reclaimedBytes: number }>;
  /** By image id. */
  usage(): Promise<ReadonlyMap<string, ImageUsage>>;
}
