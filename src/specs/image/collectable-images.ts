/** The interface of the image store for garbage collection. */

import type { InstantMs } from "../../lib/clock.ts";
import type { DiskSpace } from "../../model/disk-level.ts";
import type { CopyKind } from "../../model/disk-reserve.ts";

/**
 * Why an image may be Shoal's to remove. An image without an origin belongs to the user.
 * - `fetched`: Shoal fetched it for a task, and no user has pulled, loaded, built or tagged it since.
 * - `deployed`: the swarm has used it while it had a user's tag. It is the user's while it has a tag.
 * - `cache`: it is a step of a build.
 */
export type ImageOrigin = "fetched" | "deployed" | "cache";

export interface StoredImage {
  readonly id: string;
  /** A name for reports. */
  readonly name: string;
  /** The ID, tags and digests by which a spec can select the image (see retention.ts). */
  readonly keys: readonly string[];
  readonly origin: ImageOrigin | null;
  readonly hasTag: boolean;
  /** True if a container other than a finished task uses the image, or a deployment is about to. */
  readonly isBusy: boolean;
  readonly hasFinishedTasks?: boolean;
  /** When the swarm or a build last needed the image. */
  readonly usedAt: InstantMs;
  readonly parentId: string | null;
  /** The size of each unpacked layer, and of each blob by its digest. Images share equal keys. */
  readonly parts: ReadonlyMap<string, number>;
}

/** An unpacked layer that can be unpacked again from its blob, and that nothing uses. */
export interface IdleLayer {
  readonly diffId: string;
  readonly bytes: number;
}

/**
 * Collects garbage until `bytes` fit above the disk's reserve, or nothing is left to remove. Returns
 * the space that the disk has then, or null if it is unknown. For a copy, no revision gives up its images.
 */
export type MakeRoom = (bytes: number, copy?: CopyKind) => Promise<DiskSpace | null>;

/** One round of garbage collection. It can remove only the images that existed when it began. */
export interface ImageRound {
  readonly images: readonly StoredImage[];
  /** Returns false if the image stays, because something has used it since the round began. */
  remove(id: string): Promise<boolean>;
  end(): void;
}

export interface CollectableImages {
  /** Only one round may run at a time. */
  beginRound(): ImageRound;
  /** Describes the images without beginning a round. */
  list(): readonly StoredImage[];
  /** Lists the idle layers of the images that are not a user's, least recently used first. */
  listIdleLayers(): readonly IdleLayer[];
  /** Removes the unpacked files of a layer. Returns false if it is no longer idle. */
  removeIdleLayer(diffId: string): Promise<boolean>;
  /** Records that the swarm uses an image, if this node has it. The current round then keeps it. */
  noteUse(reference: string): void;
  /** Keeps an image until a client that has looked it up has had time to deploy it. */
  reserve(reference: string): void;
  /** Ends the reservation of an image, because no deployment will follow. */
  endReservation(id: string): void;
  /**
   * Records the sources that an image was made from, and reserves it. With `isBuilt`, this node has
   * just built it, and it becomes collectable like a fetched one.
   */
  addSourceKeys(id: string, keys: readonly string[], isBuilt: boolean): Promise<void>;
  /** Records when the image got one of its tags on another node, or when its base images got theirs. */
  setTagTime(id: string, tag: string, time: number): Promise<void>;
  /** Withdraws an image from the current round. Returns its ID, or null if this node lacks it. */
  keep(reference: string): string | null;
  /** Yields the blobs and partial downloads of pulls that were interrupted some minutes ago. */
  listLeftovers(): AsyncIterable<{ readonly digest: string; readonly bytes: number }>;
  /** Returns false if a pull has started to use the leftover. */
  removeLeftover(digest: string): Promise<boolean>;
  /** Writes the times of use to the disk. */
  save(): Promise<void>;
  /** Sets the function that is called after each pull, load and build step. */
  onImageStored(listener: () => void): void;
  /** Sets the function that is called with the ID of each image that is stored or deleted. */
  onImageChanged(listener: ImageListener): void;
  /** Sets the function that is called before layers are downloaded, unpacked or archived. */
  onRoomNeeded(makeRoom: MakeRoom): void;
}

export type ImageListener = (id: string, change: "stored" | "deleted") => void;
