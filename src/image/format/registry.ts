/** Where images come from and go to: a registry, an archive, another node. */
import type { Descriptor } from "../../model/registry.ts";

export type { Descriptor, PullProgress, RegistryCredentials } from "../../model/registry.ts";

/** Contents by digest. Errors are ShoalErrors in docker's words; "unavailable" means that a later try may succeed. */
export interface BlobSource {
  /** True if `blob` enforces its own timeout until the first byte, so that the reader must not. */
  readonly limitsFirstByte?: boolean;
  /** Bytes from `offset` on; the reader checks size and digest. */
  blob(
    descriptor: Descriptor,
    offset: number,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>>;
  /** `reference`: a tag or a digest. The bytes match the descriptor. */
  manifest(
    reference: string,
    signal: AbortSignal,
  ): Promise<{ readonly descriptor: Descriptor; readonly bytes: Uint8Array }>;
}

/** A blob on its way into a registry. */
export interface Upload {
  /** Sends the bytes that the registry lacks; `open` gives them from an offset on. After "unavailable" the same call goes on where it broke. */
  send(
    blob: Descriptor,
    open: (offset: number) => Promise<AsyncIterable<Uint8Array>>,
    tell: (sent: number) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
/** A repository that takes images. Errors are ShoalErrors in docker's words; "unavailable" means that a later try may succeed. */
export interface ImageTarget {
  has(digest: string, signal: AbortSignal): Promise<boolean>;
  /** Begins an upload; null when the registry has taken the blob over from its other repository `from`. */
  begin(digest: string, from: string | null, signal: AbortSignal): Promise<Upload | null>;
  /** Keeps a manifest under `tag`; everything that it names must be there. */
  putManifest(
    tag: string,
    manifest: { readonly descriptor: Descriptor; readonly bytes: Uint8Array },
    signal: AbortSignal,
  ): Promise<void>;
}
