/**
 * Interfaces for the sources and targets of image transfers: registries, archives and other nodes.
 */
import type { Descriptor } from "../../model/registry.ts";

export type { Descriptor, PullProgress, RegistryCredentials } from "../../model/registry.ts";

/**
 * A source of blobs and manifests. Methods throw ShoalError with Docker's wording. The code
 * "unavailable" means that a retry may succeed.
 */
export interface BlobSource {
  /**
   * True if `blob` enforces its own timeout for the first byte, in which case the caller must not
   * add one.
   */
  readonly limitsFirstByte?: boolean;
  /** Streams a blob from `offset`. The caller verifies the size and digest. */
  blob(
    descriptor: Descriptor,
    offset: number,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>>;
  /** Fetches the manifest for a tag or digest. The returned bytes match the descriptor. */
  manifest(
    reference: string,
    signal: AbortSignal,
  ): Promise<{ readonly descriptor: Descriptor; readonly bytes: Uint8Array }>;
}

/** A blob upload to a registry. */
export interface Upload {
  /**
   * Sends the bytes that the registry does not have yet, reading them with `open`. After an
   * "unavailable" error, calling it again resumes the upload.
   */
  send(
    blob: Descriptor,
    open: (offset: number) => Promise<AsyncIterable<Uint8Array>>,
    onProgress: (sent: number) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
/**
 * A repository that images can be pushed to. Methods throw ShoalError with Docker's wording. The
 * code "unavailable" means that a retry may succeed.
 */
export interface ImageTarget {
  has(digest: string, signal: AbortSignal): Promise<boolean>;
  /**
   * Starts an upload. Returns null if the registry mounted the blob from the repository `from`
   * instead.
   */
  begin(digest: string, from: string | null, signal: AbortSignal): Promise<Upload | null>;
  /** Stores a manifest under `tag`. Everything that it references must already be uploaded. */
  putManifest(
    tag: string,
    manifest: { readonly descriptor: Descriptor; readonly bytes: Uint8Array },
    signal: AbortSignal,
  ): Promise<void>;
}
