/** The record of where an image is that no registry can give back, and what nodes say about it. */
import type { CopyKind } from "../../../model/disk-reserve.ts";
import type { Stored } from "../../../model/stored.ts";

/** The number of nodes that keep each such image. */
export const copiesMin = 2;

/** The ID is the reference by which a service or a revision names the image. */
export interface ImageCopies extends Stored {
  readonly imageId: string;
  /** The nodes that had the image when they last replied, in order. Some may be down. */
  readonly nodeIds: readonly string[];
  /** False if only earlier revisions need the image. */
  readonly isCurrent: boolean;
  /** The source keys that the managers had for it. They outlast the demotion of those managers. */
  readonly keys: readonly string[];
  /** True if the tag of the reference named the image on a manager. */
  readonly isNamed: boolean;
  /** True once a worker has removed the image of an earlier revision. No worker gets it again. */
  readonly isReleased: boolean;
  /** Why the image has too few copies, or null if nothing has prevented one. */
  readonly problem: string | null;
}

/** What a node has under a reference. */
export interface SurveyedImage {
  readonly id: string;
  readonly createdAt: number;
  /** False if the node has pulled it from the reference's registry, or pushed it there. */
  readonly isOwn: boolean;
  readonly keys: readonly string[];
  /** Whether the tag of the reference names this image: as a tag, as a copied name, or not. */
  readonly naming: "tag" | "copy" | null;
  /** When the image got the tag, if `naming` is set. */
  readonly namedAt?: number;
}

/** Tells a node to fetch an image from others, and to index it. */
export interface CopyOrder {
  readonly reference: string;
  readonly imageId: string;
  readonly keys: readonly string[];
  /** How the managers know the image under the tag of the reference. */
  readonly naming: SurveyedImage["naming"];
  /** When the image got that tag. Without it, the time of its creation counts. */
  readonly namedAt?: number;
  readonly kind?: CopyKind;
  /** The IDs of nodes that have the image. */
  readonly holders: readonly string[];
}

/** The number of image IDs in one report of removed images. */
export const removedImagesMax = 1_000;
