/** Archives of layers that are here only unpacked: images of the first releases, and those made on this node. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { type Digest, digestHex } from "../../format/content-store.ts";
import { parseStoredJson, requireObject } from "../../format/json.ts";
import type { Descriptor } from "../../format/registry.ts";
import type { ImageCatalog } from "../catalog.ts";
import { spoolFile } from "../content/archive-spool.ts";
import type { Hold } from "../holds.ts";
import type { ImageRecord, LayerRecord } from "../records.ts";

/** The tar of an unpacked layer (the core's `diff`): the same bytes for the same files. */
export type Pack = (layer: string, omitsRoot: boolean) => Promise<AsyncIterable<Uint8Array>>;

/**
 * The image as one whose layers all have a blob here, held. Where writing a layer anew makes another archive than the one
 * that came, the image gets the new digests, and so another id; that one is in no list and goes with `hold`.
 */
export async function withBlobs(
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
    const spool = async (omitsRoot: boolean) => {
      const archive = await pack(catalog.layers.directory(diffId), omitsRoot);
      return await spoolFile(join(directory, `${digestHex(diffId)}-${omitsRoot}`), archive);
    };
    // The digest of a layer that release 0.1.0 built covers an entry for the root directory.
    const current = await spool(true);
    if (current.digest !== diffId) await rm(current.path);
    const { path, digest, size } = current.digest === diffId ? current : await spool(false);
    hold.add(digest);
    await content.adopt(path, digest);
    written.set(diffId, { diffId: digest, bytes: size, blob: plainBlob(digest, size) });
  }
  if (written.size === 0) return record;
  const layers = record.layers.map((layer) => written.get(layer.diffId) ?? layer);
  // The manifest that it came with names other blobs.
  const made = { ...record, layers, manifests: [] };
  if (layers.every(({ diffId }, at) => diffId === record.layers[at]?.diffId)) return made;
  const config = requireObject(parseStoredJson(await content.get(id), id), id);
  const rootfs = { type: "layers", diff_ids: layers.map(({ diffId }) => diffId) };
  const newId = await content.put(new TextEncoder().encode(JSON.stringify({ ...config, rootfs })));
  hold.add(newId);
  return { ...made, id: newId };
}

function plainBlob(digest: Digest, size: number): Descriptor {
  return { mediaType: "application/vnd.docker.image.rootfs.diff.tar", digest, size };
}
