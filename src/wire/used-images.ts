/**
 * The messages with which a worker asks which of its images the swarm uses. The worker names the
 * images, so that it does not learn the digests of others.
 */

/** The maximum number of keys in one request, which keeps it within the size limit of a body. */
export const imageKeysMax = 128;

export interface UsedImagesRequest {
  /** Tags and digests, as defined in image/format/retention.ts. */
  readonly keys: readonly string[];
}

export interface UsedImagesReply {
  /** Each reference in a spec that selects one of the keys. */
  readonly uses: readonly { readonly key: string; readonly reference: string }[];
}
