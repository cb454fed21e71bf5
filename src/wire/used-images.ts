/**
 * The messages with which a worker asks which of its images the swarm uses. The worker names the
 * images, so that it does not learn the digests of others.
 */

/** The maximum number of keys in one request, which keeps it within the size limit of a body. */
export const imageKeysMax = 128;

export interface UsedImagesRequest {
  /** Tags and digests, as defined in specs/image/retention.ts. */
  readonly keys: readonly string[];
  /** Asks the manager to keep its copies of the images that only earlier revisions need. */
  readonly asksToKeep?: boolean;
}

/** A reference in a spec that selects one of the keys. */
export interface ImageNeed {
  readonly key: string;
  readonly reference: string;
  /** The ID of the image that the manager keeps for the reference. Earlier releases promise none. */
  readonly keptId?: string;
  /** The ID of the worker that keeps the second copy of a current image, which no prune removes. */
  readonly secondNodeId?: string;
}

export interface UsedImagesReply {
  readonly uses: readonly ImageNeed[];
}

/** It is sent like a UsedImagesRequest. A manager of an earlier release replies without `old`. */
export interface OldImagesRequest {
  readonly keys: readonly string[];
  /** With `give-up`, the keys are those of one image, which its revisions give up if all are old. */
  readonly oldRevisions: "list" | "give-up";
}

/** A reference that selects one of the keys, and that only old revisions need. */
export interface OldReference {
  readonly key: string;
  readonly reference: string;
  /** The Raft index of the newest revision that needs it. */
  readonly index: number;
  /** The name of its stack, or of its service if that has no stack. */
  readonly owner: string;
}

export interface OldImagesReply {
  readonly old?: readonly OldReference[];
}
