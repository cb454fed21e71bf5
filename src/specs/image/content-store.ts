/**
 * The interface of a content-addressed blob store. image/store/content/content-store.ts implements
 * it on disk.
 */

/** `sha256:` followed by 64 hex digits. */
export type Digest = string;

const digestPattern = /^sha256:[0-9a-f]{64}$/;

export interface ContentStore {
  /** Returns true if the complete blob is stored. */
  has(digest: Digest): boolean;
  /** Durably stores the bytes and returns their digest. Identical contents are stored once. */
  put(bytes: Uint8Array): Promise<Digest>;
  /**
   * Durably moves a file on the same filesystem into the store. The caller must have verified it
   * against `digest`.
   */
  adopt(file: string, digest: Digest): Promise<void>;
  /**
   * Reads a blob and verifies its digest. Throws "not-found" if it is missing, or "internal" if the
   * file is corrupt.
   */
  get(digest: Digest): Promise<Uint8Array>;
  /**
   * Streams the unverified bytes from `offset` up to `end` (exclusive). Removing the blob does not
   * interrupt the stream. Throws "not-found".
   */
  open(digest: Digest, offset: number, end?: number): Promise<AsyncIterable<Uint8Array>>;
  /** Returns the path of the blob's file. */
  path(digest: Digest): string;
  /** Deletes a blob. A missing blob is not an error. */
  remove(digest: Digest): Promise<void>;
  /**
   * Deletes the blobs for which `isUsed` returns false and that were stored before the Unix time
   * `beforeMs`.
   */
  removeUnused(isUsed: (digest: Digest) => boolean, beforeMs: number): Promise<void>;
}

/** Returns true for a valid sha256 digest. No other algorithm is supported. */
export function isDigest(text: string): boolean {
  return digestPattern.test(text);
}

/** Returns the hex digits after `sha256:`. */
export function digestHex(digest: Digest): string {
  return digest.slice(digest.indexOf(":") + 1);
}
