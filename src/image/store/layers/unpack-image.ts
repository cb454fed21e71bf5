/** Unpacks the layers of an image that the node has only as blobs. */
import { toDiskFullError, usableBytes } from "../../../io/files/disk-full.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Digest } from "../../../specs/image/content-store.ts";
import type { ImageCatalog } from "../catalog.ts";

/** Runs `use` when all layers are unpacked. They stay so until it has finished. */
export async function withUnpacked<T>(
  catalog: ImageCatalog,
  id: Digest,
  use: () => Promise<T>,
): Promise<T> {
  const hold = catalog.holds.begin();
  hold.add(id);
  try {
    await unpackImage(catalog, id);
    return await use();
  } finally {
    hold.release();
  }
}

async function unpackImage(catalog: ImageCatalog, id: Digest): Promise<void> {
  const { content, layers } = catalog;
  const record = catalog.record(id);
  if (record === null) throw failure("not-found", `No such image: ${id}`);
  const packed = record.layers.filter(({ diffId }) => layers.size(diffId) === null);
  const missing = [...new Map(packed.map((layer) => [layer.diffId, layer])).values()];
  if (missing.length === 0) return;
  const bytes = missing.reduce((sum, layer) => sum + layer.bytes, 0);
  await catalog.makeRoom(bytes);
  try {
    if (bytes > (await usableBytes(content.path(id))))
      throw Object.assign(new Error(`the layers need ${bytes} bytes`), { code: "ENOSPC" });
    const results = await Promise.allSettled(
      missing.map(async ({ diffId, blob }) => {
        if (blob === null || !content.has(blob.digest))
          throw new Error(`layer ${diffId} is missing`);
        await layers.ensureUnpacked(diffId, content.path(blob.digest), blob.digest);
      }),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
  } catch (error) {
    const operation = `unpacking image ${id}`;
    const described = toDiskFullError(error, operation);
    if (described !== error) throw described;
    const remedy = "if this happens again, remove the image, and load or pull it again";
    throw failure("unavailable", `${operation}: ${errorMessage(error)}; ${remedy}`, error);
  }
}
