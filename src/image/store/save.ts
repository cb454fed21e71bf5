/**
 * Implements `docker save`. Like Docker 25 and later, it writes one archive that is both an OCI
 * layout and a docker-archive, so that all versions can read it.
 */
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { tarEnd, tarFile } from "../../io/tar/tar-entry.ts";
import { compressionHeadBytes, detectCompression } from "../../specs/image/compression.ts";
import { type ContentStore, type Digest, digestHex } from "../../specs/image/content-store.ts";
import { canonicalName, familiarName, parseReference } from "../../specs/image/reference.ts";
import type { Descriptor } from "../../specs/image/registry.ts";
import { computeDigest } from "./content/content-store.ts";
import type { ImageRecord, LayerRecord } from "./records.ts";

export interface SavedImage {
  readonly record: ImageRecord;
  /** The tagged references in short form, such as `busybox:latest`. */
  readonly tags: readonly string[];
  /** The modification time of the image's files in the archive. */
  readonly createdAtMs: number;
}
interface SavedLayer {
  readonly descriptor: Descriptor;
  readonly open: () => Promise<AsyncIterable<Uint8Array>>;
}

/**
 * The chunk size for decompression. It is large because each chunk costs one event loop iteration.
 */
const chunkBytes = 1024 * 1024;

const mediaTypes = {
  index: "application/vnd.oci.image.index.v1+json",
  manifest: "application/vnd.oci.image.manifest.v1+json",
  config: "application/vnd.oci.image.config.v1+json",
  layer: "application/vnd.oci.image.layer.v1.tar",
} as const;

/** Streams the archive of `images`. Their layer blobs must be stored locally. */
export async function* saveImages(
  content: ContentStore,
  images: readonly SavedImage[],
): AsyncGenerator<Uint8Array> {
  const written = new Set<Digest>();
  const manifests: object[] = [];
  const dockerManifests: object[] = [];
  const repositories: Record<string, Record<string, string>> = {};
  async function* writeBlob(
    { descriptor, open }: SavedLayer,
    modifiedAtMs: number,
  ): AsyncGenerator<Uint8Array> {
    if (written.has(descriptor.digest)) return;
    written.add(descriptor.digest);
    yield* tarFile(blobPath(descriptor.digest), descriptor.size, await open(), modifiedAtMs);
  }
  for (const { record, tags, createdAtMs } of images) {
    const layers: SavedLayer[] = [];
    for (const layer of record.layers) layers.push(await savedLayer(content, layer));
    const config = blobFromBytes(mediaTypes.config, await content.get(record.id));
    const manifest = {
      schemaVersion: 2,
      mediaType: mediaTypes.manifest,
      config: config.descriptor,
      layers: layers.map(({ descriptor }) => descriptor),
    };
    const manifestBlob = blobFromBytes(mediaTypes.manifest, encodeJson(manifest));
    for (const item of [...layers, config, manifestBlob]) yield* writeBlob(item, createdAtMs);
    const topLayerDigest = layers.at(-1)?.descriptor.digest;
    for (const tag of tags) {
      const reference = parseReference(tag);
      const name = reference.tag ?? "";
      manifests.push({
        ...manifestBlob.descriptor,
        annotations: {
          "io.containerd.image.name": `${canonicalName(reference)}:${name}`,
          "org.opencontainers.image.ref.name": name,
        },
      });
      const repository = familiarName(reference);
      if (topLayerDigest !== undefined)
        repositories[repository] = {
          ...repositories[repository],
          [name]: digestHex(topLayerDigest),
        };
    }
    if (tags.length === 0) manifests.push(manifestBlob.descriptor);
    dockerManifests.push({
      Config: blobPath(record.id),
      RepoTags: tags.length === 0 ? null : tags,
      Layers: layers.map(({ descriptor }) => blobPath(descriptor.digest)),
      LayerSources: Object.fromEntries(
        record.layers.map(({ diffId }, index) => [diffId, layers[index]?.descriptor]),
      ),
    });
  }
  const files = {
    "index.json": { schemaVersion: 2, mediaType: mediaTypes.index, manifests },
    "manifest.json": dockerManifests,
    "oci-layout": { imageLayoutVersion: "1.0.0" },
    ...(Object.keys(repositories).length > 0 && { repositories }),
  };
  for (const [name, value] of Object.entries(files)) {
    const bytes = encodeJson(value);
    yield* tarFile(name, bytes.byteLength, [bytes]);
  }
  yield tarEnd();
}

/**
 * Returns a layer as an uncompressed tar named by its diff ID. A layer that Node cannot decompress
 * is saved unchanged, which readers also accept.
 */
async function savedLayer(content: ContentStore, layer: LayerRecord): Promise<SavedLayer> {
  const { diffId, bytes, blob } = layer;
  const { digest, size } = blob ?? { digest: diffId, size: bytes };
  const uncompressed = { mediaType: mediaTypes.layer, digest: diffId, size: bytes };
  const open = () => content.open(digest, 0);
  const compression = detectCompression(await readHead(await open()));
  if (compression === "none") return { descriptor: uncompressed, open };
  if (compression === "gzip") {
    return {
      descriptor: uncompressed,
      open: async () => {
        // A pipeline error surfaces when the returned stream is read.
        const unzipped = createGunzip({ chunkSize: chunkBytes });
        pipeline(await open(), unzipped, () => {});
        return unzipped;
      },
    };
  }
  return { descriptor: { mediaType: `${mediaTypes.layer}+${compression}`, digest, size }, open };
}

/** Returns the first bytes of a stream, for detecting its compression. */
export async function readHead(bytes: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  for await (const chunk of bytes) return chunk.subarray(0, compressionHeadBytes);
  return new Uint8Array();
}

function blobFromBytes(mediaType: string, bytes: Uint8Array): SavedLayer {
  const descriptor = { mediaType, digest: computeDigest(bytes), size: bytes.byteLength };
  return {
    descriptor,
    open: async () =>
      (async function* () {
        yield bytes;
      })(),
  };
}

function encodeJson(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

function blobPath(digest: Digest): string {
  return `blobs/sha256/${digestHex(digest)}`;
}
