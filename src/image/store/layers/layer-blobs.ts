/**
 * Recreates the archives of layers that exist only unpacked, either because they were created on
 * this node or because an early release stored them.
 */
import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { type CopyKind, NoRoom, requireRoom, spaceForCopy } from "../../../model/disk-reserve.ts";
import { type Digest, digestHex } from "../../../specs/image/content-store.ts";
import { parseStoredJson, requireObject } from "../../../specs/image/json.ts";
import type { Descriptor } from "../../../specs/image/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import { spoolFile } from "../content/archive-spool.ts";
import type { Hold } from "../holds.ts";
import type { ImageRecord, LayerRecord } from "../records.ts";

/**
 * Archives an unpacked layer with the core's `diff`. The same files always produce the same bytes.
 */
export type Pack = (layer: string, omitsRoot: boolean) => Promise<AsyncIterable<Uint8Array>>;

/**
 * Returns the image's record with a local blob for every layer, and adds the blobs to `hold`. If a
 * recreated archive differs from the original, the record gets the new digests and a new image ID.
 * That image is not listed, and is discarded when `hold` is released.
 */
export async function ensureLayerBlobs(
  catalog: ImageCatalog,
  pack: Pack,
  id: Digest,
  hold: Hold,
  directory: string,
): Promise<ImageRecord> {
  const { content } = catalog;
  const record = catalog.record(id);
  if (record === null) throw failure("not-found", `No such image: ${id}`);
  hold.add(id);
  for (const { diffId, blob } of record.layers) {
    hold.add(diffId);
    if (blob !== null) hold.add(blob.digest);
  }
  for (const digest of record.manifests) hold.add(digest);
  const written = new Map<Digest, LayerRecord>();
  for (const { diffId, blob } of record.layers) {
    if ((blob !== null && content.has(blob.digest)) || written.has(diffId)) continue;
    if (content.has(diffId)) {
      // Another image with this layer has kept its archive.
      const { size } = await stat(content.path(diffId));
      written.set(diffId, { diffId, bytes: size, blob: uncompressedDescriptor(diffId, size) });
      continue;
    }
    const spool = async (omitsRoot: boolean) => {
      // The directory is created only here, so that a full or read-only disk can serve stored blobs.
      await makeDirectories(directory, 0o700);
      const archive = await pack(catalog.layers.directory(diffId), omitsRoot);
      return await spoolFile(join(directory, `${digestHex(diffId)}-${omitsRoot}`), archive);
    };
    // The digest of a layer built by release 0.1.0 includes an entry for the root directory.
    const current = await spool(true);
    if (current.digest !== diffId) await rm(current.path);
    const { path, digest, size } = current.digest === diffId ? current : await spool(false);
    hold.add(digest);
    await content.adopt(path, digest);
    written.set(diffId, {
      diffId: digest,
      bytes: size,
      blob: uncompressedDescriptor(digest, size),
    });
  }
  if (written.size === 0) return record;
  const layers = record.layers.map((layer) => written.get(layer.diffId) ?? layer);
  // Drop the original manifest, which references the old blobs.
  const updated = { ...record, layers, manifests: [] };
  if (layers.every(({ diffId }, index) => diffId === record.layers[index]?.diffId)) return updated;
  const config = requireObject(parseStoredJson(await content.get(id), id), id);
  const rootfs = { type: "layers", diff_ids: layers.map(({ diffId }) => diffId) };
  const newId = await content.put(new TextEncoder().encode(JSON.stringify({ ...config, rootfs })));
  hold.add(newId);
  return { ...updated, id: newId };
}

/**
 * Makes room for the archives that an image lacks. Those of an image that the swarm has built are
 * kept, so it throws NoRoom if they would use the disk's reserve.
 */
export async function makeRoomForArchives(
  catalog: ImageCatalog,
  id: Digest,
  copy?: CopyKind,
): Promise<void> {
  const { content } = catalog;
  const bytes = (catalog.record(id)?.layers ?? [])
    .filter(({ diffId, blob }) => !content.has(diffId) && !(blob && content.has(blob.digest)))
    .reduce((sum, layer) => sum + layer.bytes, 0);
  const space = bytes === 0 ? null : await catalog.makeRoom(bytes, copy);
  if (space !== null && copy === "earlier" && bytes > spaceForCopy(space, copy)) {
    throw new NoRoom(
      say`archiving the image of an earlier revision would leave the node that has it with a low disk; see ${command("node df")}`,
    );
  }
  if (space !== null && catalog.names.origins.get(id)?.origin === "fetched")
    requireRoom(space, bytes, "archiving the image for another node");
}

function uncompressedDescriptor(digest: Digest, size: number): Descriptor {
  return { mediaType: "application/vnd.docker.image.rootfs.diff.tar", digest, size };
}
