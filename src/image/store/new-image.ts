/**
 * Creates images on this node, either from an imported root filesystem or by adding a layer to a
 * local image.
 */

import { join } from "node:path";
import { tarEnd } from "../../io/tar/tar-entry.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Image, ImageConfig } from "../../model/image.ts";
import { type ConfigFile, layersMax, writeNewConfig } from "../../specs/image/config.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { LayerSize } from "../../specs/image/image-store.ts";
import type { Reference } from "../../specs/image/reference.ts";
import type { ImageCatalog } from "./catalog.ts";
import { layerBlob, measureStream, type SpooledFile, spoolFile } from "./content/archive-spool.ts";
import type { Pack } from "./layers/layer-blobs.ts";
import type { Unpack } from "./layers/layer-cache.ts";

export interface NewImage {
  /**
   * The top layer, as a tar with any compression that Docker accepts. Null if the step changed no
   * files.
   */
  readonly layer: AsyncIterable<Uint8Array> | null;
  /** The parent image, or null if there is none. */
  readonly parent: Image | null;
  readonly container?: Image["container"];
  readonly platform: Pick<ConfigFile, "os" | "architecture" | "variant">;
  readonly run: ImageConfig;
  readonly author: string;
  readonly comment: string;
  readonly createdBy: string;
  readonly reference: Reference | null;
}
export interface CreateImageContext {
  readonly catalog: ImageCatalog;
  readonly unpack: Unpack;
  readonly pack: Pack;
  readonly clock: Clock;
  /**
   * A directory for unpacking the layer, on the same filesystem as the layer cache. The caller
   * removes it.
   */
  readonly directory: string;
}
interface TopLayer extends LayerSize {
  readonly file: SpooledFile;
  readonly unpacked: string;
  readonly diffId: Digest;
}

/** Creates the image and returns its ID. Nothing is left behind on failure. */
export async function createImage(context: CreateImageContext, spec: NewImage): Promise<Digest> {
  const { catalog, clock } = context;
  const { parent, platform, author, comment, createdBy } = spec;
  const topLayer = spec.layer === null ? null : await prepareTopLayer(context, spec.layer);
  const diffIds = [...(parent?.diffIds ?? []), ...(topLayer === null ? [] : [topLayer.diffId])];
  if (diffIds.length > layersMax) throw failure("invalid", "max depth exceeded");
  return await catalog.runExclusive(async () => {
    const parentLayers = parent === null ? [] : catalog.record(parent.id)?.layers;
    if (parentLayers === undefined) throw failure("not-found", `No such image: ${parent?.id}`);
    const now = clock.now();
    const step = { createdAt: now, createdBy, comment, emptyLayer: topLayer === null };
    const config: ConfigFile = {
      createdAt: now,
      author,
      comment,
      ...platform,
      diffIds,
      config: spec.run,
      ...(spec.container && { container: spec.container }),
      history: [...(parent?.history ?? []), step],
    };
    const bytes = writeNewConfig(config);
    if (topLayer !== null) await catalog.layers.adopt(topLayer.unpacked, topLayer.diffId, topLayer);
    const blob = topLayer === null ? null : layerBlob(topLayer.file);
    if (topLayer !== null && blob !== null)
      await catalog.content.adopt(topLayer.file.path, blob.digest);
    const id = await catalog.storeImage(bytes, config, {
      blobs: [...parentLayers.map((layer) => layer.blob), ...(topLayer === null ? [] : [blob])],
      manifests: [],
      parent: parent?.id ?? null,
    });
    if (spec.reference !== null) {
      catalog.names.assign(spec.reference, id, clock.now());
      await catalog.names.save();
    }
    return id;
  });
}

async function prepareTopLayer(
  { directory, unpack, pack }: CreateImageContext,
  archive: AsyncIterable<Uint8Array>,
): Promise<TopLayer> {
  const file = await spoolFile(join(directory, "layer.tar"), orEmptyTar(archive));
  const unpacked = join(directory, "layer");
  const layer = await unpack(file.path, null, unpacked, null, file.digest);
  if (layerBlob(file) !== null) return { file, unpacked, ...layer };
  // The archive is not stored, so use the digest of the tar that `pack` can reproduce.
  const { digest, size } = await measureStream(await pack(unpacked, true));
  return { file, unpacked, ...layer, diffId: digest, bytes: size };
}

/** Substitutes an empty tar for an empty body, which Docker imports as an image without files. */
async function* orEmptyTar(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let isEmpty = true;
  for await (const chunk of archive) {
    isEmpty &&= chunk.byteLength === 0;
    yield chunk;
  }
  if (isEmpty) yield tarEnd();
}
