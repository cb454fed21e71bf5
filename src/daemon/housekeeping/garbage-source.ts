/** The interface between the garbage collector and the stores that it cleans. */
import type { Garbage } from "../../model/garbage.ts";

export interface RemovableGarbage extends Garbage {
  /** Returns false if it stays, because something has started to use it. */
  remove(): Promise<boolean>;
}

/**
 * - `expired`: only what has been unneeded for so long that it goes whatever the free space.
 * - `images`: all images and build cache that can be removed.
 * - `all`: those, and then logs and the writable layers of finished tasks.
 */
export type GarbageScope = "expired" | "images" | "all";

/** Describes the lack of space that a round is to end. A prune has none. */
export interface Shortage {
  /** Returns the least space for which the swarm gives up the images of old revisions. */
  readWorthwhileBytes(): Promise<number>;
}

/** Lists garbage in the order of its removal. It is removed before the next item is requested. */
export type GarbageSource = (
  scope: GarbageScope,
  reportProblem: (problem: string) => void,
  shortage?: Shortage,
) => AsyncIterable<RemovableGarbage>;
