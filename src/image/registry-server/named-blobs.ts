/** Blobs that a repository's manifests name and that are not here yet. */

import type { Clock } from "../../lib/clock.ts";
import type { Digest } from "../format/content-store.ts";
import type { SharedBlobs } from "../format/image-store.ts";
import type { BlobSource } from "../format/registry.ts";
import { type HostedRepository, readManifest, type StoredBlob } from "../format/repository.ts";
import type { Repositories } from "./repositories.ts";

export interface BlobParts {
  readonly repositories: Repositories;
  readonly blobs: SharedBlobs;
  readonly clock: Clock;
}

/** Brings a blob from `source` into the repository; null: no manifest names it. */
export async function bringBlob(
  { repositories, blobs, clock }: BlobParts,
  repository: HostedRepository,
  digest: Digest,
  source: BlobSource,
  signal: AbortSignal,
): Promise<StoredBlob | null> {
  const size = await sizeOf(blobs, repository, digest);
  if (size === null) return null;
  const blob = { digest, sha256: digest, size, usedMs: clock.now() };
  const bring = () => blobs.fetch({ mediaType: "", digest, size }, source, signal);
  await repositories.add(repository.name, blob, bring, repository.isCopy);
  return blob;
}

async function sizeOf(
  blobs: SharedBlobs,
  { manifests }: HostedRepository,
  digest: Digest,
): Promise<number | null> {
  for (const { blobs: needed, sha256, mediaType } of manifests.values()) {
    if (!needed.includes(digest)) continue;
    return readManifest(await blobs.get(sha256), mediaType).sizes.get(digest) ?? null;
  }
  return null;
}
