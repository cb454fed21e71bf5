/** Fetches blobs that a repository's manifests reference but that are not stored locally yet. */

import type { Clock } from "../../lib/clock.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { SharedBlobs } from "../../specs/image/image-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import {
  type HostedRepository,
  readManifest,
  type StoredBlob,
} from "../../specs/image/repository.ts";
import type { Repositories } from "./repositories.ts";

export interface BlobDependencies {
  readonly repositories: Repositories;
  readonly blobs: SharedBlobs;
  readonly clock: Clock;
}

/** Fetches a blob from `source` into the repository. Returns null if no manifest references it. */
export async function fetchReferencedBlob(
  { repositories, blobs, clock }: BlobDependencies,
  repository: HostedRepository,
  digest: Digest,
  source: BlobSource,
  signal: AbortSignal,
): Promise<StoredBlob | null> {
  const size = await findBlobSize(blobs, repository, digest);
  if (size === null) return null;
  const blob = { digest, sha256: digest, size, usedMs: clock.now() };
  const download = () => blobs.fetch({ mediaType: "", digest, size }, source, signal);
  await repositories.add(repository.name, blob, download, repository.isCopy);
  return blob;
}

async function findBlobSize(
  blobs: SharedBlobs,
  { manifests }: HostedRepository,
  digest: Digest,
): Promise<number | null> {
  for (const { blobs: referencedDigests, sha256, mediaType } of manifests.values()) {
    if (!referencedDigests.includes(digest)) continue;
    return readManifest(await blobs.get(sha256), mediaType).sizes.get(digest) ?? null;
  }
  return null;
}
