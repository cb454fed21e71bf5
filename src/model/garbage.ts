/** What garbage collection removes from a node. */

export interface Garbage {
  readonly kind:
    | "image"
    | "image of old revisions"
    | "unpacked layer"
    | "download"
    | "build cache"
    | "log"
    | "writable layer";
  readonly name: string;
  readonly bytes: number;
  /** Why it is safe to remove. */
  readonly reason: string;
}

export interface GarbageReport {
  /** What was removed, or what would be in a dry run. */
  readonly removed: readonly Garbage[];
  /** What could not be checked or removed. */
  readonly problems: readonly string[];
}
