/** Blobs by their digest: what a store of them promises. image/store/content/content-store.ts keeps them on disk. */

/** `sha256:` and 64 hex digits. */
export type Digest = string;

const digestPattern = /^sha256:[0-9a-f]{64}$/;

export interface ContentStore {
  /** True when the whole blob is here. */
  has(digest: Digest): boolean;
  /** Keeps bytes under their own digest, durably; the same bytes twice are one blob. */
  put(bytes: Uint8Array): Promise<Digest>;
  /** Takes over a file of the same disk, durably; its bytes were found to match `digest`. */
  adopt(file: string, digest: Digest): Promise<void>;
  /** The bytes, checked against the digest. Throws not-found, or internal naming the file when they do not match. */
  get(digest: Digest): Promise<Uint8Array>;
  /** The bytes from `offset` to before `end`, as they lie there; a removal does not cut them off. Throws not-found. */
  open(digest: Digest, offset: number, end?: number): Promise<AsyncIterable<Uint8Array>>;
  /** Where the blob's file is. */
  path(digest: Digest): string;
  /** Forgets a blob; nothing there is fine. */
  remove(digest: Digest): Promise<void>;
  /** Forgets those that are not `used` and came before `beforeMs` of the epoch. */
  clean(used: (digest: Digest) => boolean, beforeMs: number): Promise<void>;
}

/** True for a digest of the only algorithm that we take, sha256. */
export function isDigest(text: string): boolean {
  return digestPattern.test(text);
}

/** The hex digits behind `sha256:`. */
export function hexOf(digest: Digest): string {
  return digest.slice(digest.indexOf(":") + 1);
}
