/** Lists the build cache for `docker system df`, and prunes it for `docker builder prune`. */
import type { BuildBackend, CachedStep } from "../../backend/builds.ts";
import { isDiskFull } from "../../io/files/disk-full.ts";
import { isBuildCache } from "../../model/image.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import type { BuildCache } from "./cache.ts";
import type { CacheMounts } from "./steps/run-mounts.ts";

export async function listBuildCache(
  images: ImageStore,
  cache: BuildCache,
  mounts: CacheMounts,
): Promise<readonly CachedStep[]> {
  return [...(await listCachedSteps(images, cache)), ...(await listMounts(mounts))];
}

/** Returns the cache mounts that no build is using. */
async function listMounts(mounts: CacheMounts): Promise<readonly CachedStep[]> {
  return await Array.fromAsync(mounts.listIdle(), ({ name, bytes, ...times }) => ({
    id: name,
    isMount: true as const,
    description: "cached mount",
    sizeBytes: bytes,
    ...times,
    uses: 1,
    inUse: false,
  }));
}

/** Returns the cached steps whose layers still exist. */
async function listCachedSteps(
  images: ImageStore,
  cache: BuildCache,
): Promise<readonly CachedStep[]> {
  const allImages = await images.list();
  const tagged = allImages.filter(({ tags }) => tags.length > 0);
  const layers = new Set(allImages.flatMap(({ diffIds }) => diffIds));
  const taggedLayers = new Set(tagged.flatMap(({ diffIds }) => diffIds));
  return [...cache.entries()].flatMap(([id, step]) => {
    const { diffId, bytes, createdAt, lastUsedAt, uses, description } = step;
    if (diffId !== null && !layers.has(diffId)) return [];
    return {
      id,
      description,
      sizeBytes: bytes,
      createdAtMs: createdAt,
      lastUsedAtMs: lastUsedAt,
      uses,
      inUse: diffId !== null && taggedLayers.has(diffId),
    };
  });
}

/**
 * Removes cache mounts, cached steps and the hidden images that held their layers. A user's untagged
 * images are kept.
 */
export async function pruneBuilds(
  images: ImageStore,
  cache: BuildCache,
  mounts: CacheMounts,
  { all, fits: matchesFilter }: Parameters<BuildBackend["prune"]>[0],
): ReturnType<BuildBackend["prune"]> {
  const steps = await listCachedSteps(images, cache);
  const liveIds = new Set(steps.map(({ id }) => id));
  // Drop entries whose layers were deleted together with their images.
  for (const id of cache.entries().keys()) if (!liveIds.has(id)) cache.delete(id);
  const removed = steps
    .filter((step) => (all || !step.inUse) && matchesFilter(step))
    .map(({ id }) => id);
  for (const id of removed) cache.delete(id);
  const cachedLayers = new Set([...cache.entries().values()].map(({ diffId }) => diffId));
  let { reclaimedBytes } = await images.prune({
    danglingOnly: true,
    fits: (image) => isBuildCache(image) && !cachedLayers.has(image.diffIds.at(-1) ?? ""),
  });
  for (const mount of await listMounts(mounts)) {
    if (!matchesFilter(mount) || !(await mounts.remove(mount.id))) continue;
    removed.push(mount.id);
    reclaimedBytes += mount.sizeBytes;
  }
  await cache.save().catch((error: unknown) => {
    // The space has been freed, and a saved entry whose layer is gone is only a cache miss.
    if (!isDiskFull(error)) throw error;
  });
  return { removed, reclaimedBytes };
}
