/** Stores the images of an archive in the catalog. */
import { toDiskFullError } from "../../io/files/disk-full.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import { parseReference } from "../../specs/image/reference.ts";
import type { ArchivedCandidate, ArchivedLayer } from "./archive.ts";
import type { ImageCatalog } from "./catalog.ts";
import { computeDigest } from "./content/content-store.ts";

export interface LoadedImage {
  readonly id: Digest;
  readonly tags: readonly string[];
  /** The tags that named another image before, each with the ID of that image. */
  readonly replaced: readonly (readonly [string, Digest])[];
}

/**
 * Unpacks new layers, then stores every image and its names. An image exists only once its record
 * has been written. With `keepsRecords`, an image that exists only gets the names, because other nodes
 * may request it by the digests of its present manifests.
 */
export async function storeCandidates(
  catalog: ImageCatalog,
  candidates: readonly ArchivedCandidate[],
  keepsRecords: boolean,
  now: number,
): Promise<readonly LoadedImage[]> {
  const { content, layers, names, holds } = catalog;
  const loaded: LoadedImage[] = [];
  const hold = holds.begin();
  try {
    const archives = new Map<Digest, ArchivedLayer>();
    for (const candidate of candidates) {
      for (const [index, diffId] of candidate.config.diffIds.entries()) {
        hold.add(diffId);
        const layer = candidate.layers[index];
        if (layer !== undefined) archives.set(diffId, layer);
      }
    }
    await layers.ensureAll(archives);
    for (const candidate of candidates) {
      const { configBytes, config, tags } = candidate;
      const blobs = candidate.layers.map(({ blob }) => blob);
      for (const { path, blob } of candidate.layers) {
        if (blob === null) continue;
        hold.add(blob.digest);
        await content.adopt(path, blob.digest);
      }
      const manifests: Digest[] = [];
      for (const manifest of candidate.manifests) manifests.push(await content.put(manifest));
      for (const digest of manifests) hold.add(digest);
      const id = computeDigest(configBytes);
      const isKept = keepsRecords && catalog.has(id);
      if (!isKept)
        await catalog.storeImage(configBytes, config, { blobs, manifests, parent: null });
      const digest = isKept ? null : (manifests[0] ?? null);
      const replaced = tags
        .map((tag) => [tag, names.lookUp(parseReference(tag)) ?? id] as const)
        .filter(([, oldId]) => oldId !== id);
      for (const tag of tags) names.assign(parseReference(tag), id, now, digest, true);
      names.origins.giveToUser(id, tags.length > 0);
      loaded.push({ id, tags, replaced });
    }
    await names.save();
    return loaded;
  } catch (error) {
    throw toDiskFullError(error, "loading the image");
  } finally {
    hold.release();
    await catalog.removeUnused(hold.digests());
  }
}
