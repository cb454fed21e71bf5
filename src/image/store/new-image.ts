/** Images that are made on this node: a root that is imported, or a layer over an image that is here. */

import { join } from "node:path";
import { tarEnd } from "../../io/tar/tar-entry.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Image, ImageConfig } from "../../model/image.ts";
import { type ConfigFile, layersMax, writeNewConfig } from "../format/config.ts";
import type { Digest } from "../format/content-store.ts";
import type { LayerSize } from "../format/image-store.ts";
import type { Reference } from "../format/reference.ts";
import type { ImageCatalog } from "./catalog.ts";
import { layerBlob, measureStream, type SpooledFile, spoolFile } from "./content/archive-spool.ts";
import type { Pack } from "./layers/layer-blobs.ts";
import type { Unpack } from "./layers/layer-cache.ts";

export interface NewImage {
  /** The uppermost layer, a tar of any compression that docker takes; null: the step changed no file. */
  readonly layer: AsyncIterable<Uint8Array> | null;
  /** The image below; null: none. */
  readonly parent: Image | null;
  readonly container?: Image["container"];
  readonly platform: Pick<ConfigFile, "os" | "architecture" | "variant">;
  readonly run: ImageConfig;
  readonly author: string;
  readonly comment: string;
  readonly createdBy: string;
  readonly reference: Reference | null;
}
export interface MakeContext {
  readonly catalog: ImageCatalog;
  readonly unpack: Unpack;
  readonly pack: Pack;
  readonly clock: Clock;
  /** Where the layer is unpacked, on the disk of the layers; removed by the caller. */
  readonly directory: string;
}
interface TopLayer extends LayerSize {
  readonly file: SpooledFile;
  readonly unpacked: string;
  readonly diffId: Digest;
}

/** Answers the image's id. Nothing of it stays when it fails. */
export async function makeImage(context: MakeContext, made: NewImage): Promise<Digest> {
  const { catalog, clock } = context;
  const { parent, platform, author, comment, createdBy } = made;
  const top = made.layer === null ? null : await topLayer(context, made.layer);
  const diffIds = [...(parent?.diffIds ?? []), ...(top === null ? [] : [top.diffId])];
  if (diffIds.length > layersMax) throw failure("invalid", "max depth exceeded");
  return await catalog.runExclusive(async () => {
    const below = parent === null ? [] : catalog.record(parent.id)?.layers;
    if (below === undefined) throw failure("not-found", `No such image: ${parent?.id}`);
    const now = clock.now();
    const step = { createdAt: now, createdBy, comment, emptyLayer: top === null };
    const config: ConfigFile = {
      createdAt: now,
      author,
      comment,
      ...platform,
      diffIds,
      config: made.run,
      ...(made.container && { container: made.container }),
      history: [...(parent?.history ?? []), step],
    };
    const bytes = writeNewConfig(config);
    if (top !== null) await catalog.layers.adopt(top.unpacked, top.diffId, top);
    const blob = top === null ? null : layerBlob(top.file);
    if (top !== null && blob !== null) await catalog.content.adopt(top.file.path, blob.digest);
    const id = await catalog.keep(bytes, config, {
      blobs: [...below.map((layer) => layer.blob), ...(top === null ? [] : [blob])],
      manifests: [],
      parent: parent?.id ?? null,
    });
    if (made.reference !== null) {
      catalog.names.set(made.reference, id, null);
      await catalog.names.save();
    }
    return id;
  });
}

async function topLayer(
  { directory, unpack, pack }: MakeContext,
  archive: AsyncIterable<Uint8Array>,
): Promise<TopLayer> {
  const file = await spoolFile(join(directory, "layer.tar"), orEmptyTar(archive));
  const unpacked = join(directory, "layer");
  const layer = await unpack(file.path, null, unpacked, null);
  if (layerBlob(file) !== null) return { file, unpacked, ...layer };
  // An archive that is not kept has no say in its layer's digest: that is of what `pack` can write again.
  const { digest, size } = await measureStream(await pack(unpacked, true));
  return { file, unpacked, ...layer, diffId: digest, bytes: size };
}

/** Docker imports an empty body as an image without files. */
async function* orEmptyTar(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let isEmpty = true;
  for await (const chunk of archive) {
    isEmpty &&= chunk.byteLength === 0;
    yield chunk;
  }
  if (isEmpty) yield tarEnd();
}
