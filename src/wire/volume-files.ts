/** A manager's request for the files of a volume or of a snapshot. */
import type { RepositorySecret } from "./backups.ts";

export type FileOrigin =
  | { readonly kind: "volume"; readonly name: string; readonly copyId: string }
  | { readonly kind: "snapshot"; readonly id: string; readonly secret: RepositorySecret };

/**
 * The response is a `FileListingJson` or the content, always with its length. An error with the code
 * "failed-precondition" may quote the secret or a path on the node. The others do not.
 */
export interface VolumeFilesRequest {
  readonly operation: "list" | "read";
  readonly origin: FileOrigin;
  /** An absolute path inside the volume. */
  readonly path: string;
  /** If set, at most this many bytes of the file are read. */
  readonly length: number | null;
}

export interface FileContent {
  readonly sizeBytes: number;
  /** Iteration throws unless it has yielded exactly `sizeBytes`. */
  readonly chunks: AsyncIterable<Uint8Array>;
}
