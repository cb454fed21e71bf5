/** `docker save`: one archive that is an OCI layout and a docker-archive, as dockers since 25 write it and all read it. */
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { tarEnd, tarFile } from "../../io/tar/tar-entry.ts";
import { compressionHeadBytes, detectCompression } from "../format/compression.ts";
import { type ContentStore, type Digest, digestHex } from "../format/content-store.ts";
import { canonicalName, familiarName, parseReference } from "../format/reference.ts";
import type { Descriptor } from "../format/registry.ts";
import { digestOf } from "./content/content-store.ts";
import type { ImageRecord, LayerRecord } from "./records.ts";

export interface SavedImage {
  readonly record: ImageRecord;
  /** Familiar references with tag. */
  readonly tags: readonly string[];
  /** The modification time of its files in the archive. */
  readonly createdAtMs: number;
}
interface SavedLayer {
  readonly descriptor: Descriptor;
  readonly open: () => Promise<AsyncIterable<Uint8Array>>;
}

/** Unpacked bytes that come at a time: each piece costs a turn of the process. */
const chunkBytes = 1024 * 1024;

const types = {
  index: "application/vnd.oci.image.index.v1+json",
  manifest: "application/vnd.oci.image.manifest.v1+json",
  config: "application/vnd.oci.image.config.v1+json",
  layer: "application/vnd.oci.image.layer.v1.tar",
} as const;

/** The archive of `images`; the blobs of their layers must be here. */
export async function* saveImages(
  content: ContentStore,
  images: readonly SavedImage[],
): AsyncGenerator<Uint8Array> {
  const written = new Set<Digest>();
  const manifests: object[] = [];
  const archived: object[] = [];
  const repositories: Record<string, Record<string, string>> = {};
  async function* blob({ descriptor, open }: SavedLayer, atMs: number): AsyncGenerator<Uint8Array> {
    if (written.has(descriptor.digest)) return;
    written.add(descriptor.digest);
    yield* tarFile(pathOf(descriptor.digest), descriptor.size, await open(), atMs);
  }
  for (const { record, tags, createdAtMs } of images) {
    const layers: SavedLayer[] = [];
    for (const layer of record.layers) layers.push(await savedLayer(content, layer));
    const config = inMemory(types.config, await content.get(record.id));
    const manifest = {
      schemaVersion: 2,
      mediaType: types.manifest,
      config: config.descriptor,
      layers: layers.map(({ descriptor }) => descriptor),
    };
    const manifestBlob = inMemory(types.manifest, bytesOf(manifest));
    for (const each of [...layers, config, manifestBlob]) yield* blob(each, createdAtMs);
    const top = layers.at(-1)?.descriptor.digest;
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
      if (top !== undefined)
        repositories[repository] = { ...repositories[repository], [name]: digestHex(top) };
    }
    if (tags.length === 0) manifests.push(manifestBlob.descriptor);
    archived.push({
      Config: pathOf(record.id),
      RepoTags: tags.length === 0 ? null : tags,
      Layers: layers.map(({ descriptor }) => pathOf(descriptor.digest)),
      LayerSources: Object.fromEntries(
        record.layers.map(({ diffId }, at) => [diffId, layers[at]?.descriptor]),
      ),
    });
  }
  const files = {
    "index.json": { schemaVersion: 2, mediaType: types.index, manifests },
    "manifest.json": archived,
    "oci-layout": { imageLayoutVersion: "1.0.0" },
    ...(Object.keys(repositories).length > 0 && { repositories }),
  };
  for (const [name, value] of Object.entries(files)) {
    const bytes = bytesOf(value);
    yield* tarFile(name, bytes.byteLength, [bytes]);
  }
  yield tarEnd();
}

/** A layer as a plain tar named by its diffId; one that Node cannot undo goes as it came, which the readers can. */
async function savedLayer(content: ContentStore, layer: LayerRecord): Promise<SavedLayer> {
  const { diffId, bytes, blob } = layer;
  const { digest, size } = blob ?? { digest: diffId, size: bytes };
  const plain = { mediaType: types.layer, digest: diffId, size: bytes };
  const open = () => content.open(digest, 0);
  const compression = detectCompression(await headOf(await open()));
  if (compression === "none") return { descriptor: plain, open };
  if (compression === "gzip") {
    return {
      descriptor: plain,
      open: async () => {
        // Its failure reaches the reader of the last stream.
        const unzipped = createGunzip({ chunkSize: chunkBytes });
        pipeline(await open(), unzipped, () => {});
        return unzipped;
      },
    };
  }
  return { descriptor: { mediaType: `${types.layer}+${compression}`, digest, size }, open };
}

/** The first bytes, which tell a compression. */
export async function headOf(bytes: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  for await (const chunk of bytes) return chunk.subarray(0, compressionHeadBytes);
  return new Uint8Array();
}

function inMemory(mediaType: string, bytes: Uint8Array): SavedLayer {
  const descriptor = { mediaType, digest: digestOf(bytes), size: bytes.byteLength };
  return {
    descriptor,
    open: async () =>
      (async function* () {
        yield bytes;
      })(),
  };
}

function bytesOf(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

function pathOf(digest: Digest): string {
  return `blobs/sha256/${digestHex(digest)}`;
}
