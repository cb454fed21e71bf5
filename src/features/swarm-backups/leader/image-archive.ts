/** Writes one image as an archive, after whose load its tag and its digest resolve as before. */

import { createHash } from "node:crypto";
import { computeDigest } from "../../../image/store/content/content-store.ts";
import { tarEnd, tarFile } from "../../../io/tar/tar-entry.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { type Digest, digestHex } from "../../../specs/image/content-store.ts";
import {
  indexDepthMax,
  manifestKind,
  parseIndex,
  parseOciManifest,
} from "../../../specs/image/manifest.ts";
import type { BlobSource, Descriptor } from "../../../specs/image/registry.ts";

const mediaTypes = {
  index: "application/vnd.oci.image.index.v1+json",
  manifest: "application/vnd.oci.image.manifest.v1+json",
} as const;

export interface ImageArchive {
  /** The total size of the blobs. */
  readonly sizeBytes: number;
  /** True if the manifest's configuration has this digest, so that no registry can resolve it. */
  hasId(digest: string): boolean;
  /**
   * `name` is the tag that a load gives to the image, or null. If `id` is the image's ID, the load
   * records no manifest. Otherwise the tag would resolve to that, and the next deployment would replace the tasks.
   */
  open(name: string | null, id?: Digest): AsyncIterable<Uint8Array>;
}

/** Reads the manifests. Of an index, the archive has the platforms that the source has. */
export async function prepareArchive(
  source: BlobSource,
  digest: Digest,
  signal: AbortSignal,
): Promise<ImageArchive> {
  const manifests = new Map<Digest, Uint8Array>();
  const blobs = new Map<Digest, Descriptor>();
  const layersById = new Map<string, readonly Descriptor[]>();
  const visit = async (current: Digest, depth: number): Promise<keyof typeof mediaTypes> => {
    const { bytes } = await source.manifest(current, signal);
    if (computeDigest(bytes) !== current)
      throw failure("invalid", `manifest ${current} is damaged`);
    manifests.set(current, bytes);
    const kind = manifestKind(bytes, "", `manifest ${current}`);
    if (kind === "manifest") {
      const { config, layers } = parseOciManifest(bytes, `manifest ${current}`);
      layersById.set(config.digest, layers);
      for (const blob of [config, ...layers]) blobs.set(blob.digest, blob);
      return kind;
    }
    for (const entry of depth < indexDepthMax ? parseIndex(bytes, `index ${current}`) : []) {
      await visit(entry.digest, depth + 1).catch((error: unknown) => {
        if (!(error instanceof ShoalError && error.code === "not-found")) throw error;
      });
    }
    return kind;
  };
  const kind = await visit(digest, 0);
  if (layersById.size === 0)
    throw failure("not-found", `the node has no platform of index ${digest}`);
  const root = { mediaType: mediaTypes[kind], digest, size: manifests.get(digest)?.byteLength };
  return {
    sizeBytes: [...blobs.values()].reduce((sum, { size }) => sum + size, 0),
    hasId: (id) => layersById.has(id),
    async *open(name, id) {
      for (const blob of blobs.values()) {
        yield* tarFile(
          blobPath(blob.digest),
          blob.size,
          verified(blob, await source.blob(blob, 0, signal)),
        );
      }
      const annotations = name === null ? {} : { "io.containerd.image.name": name };
      const Layers = layersById.get(id ?? "")?.map((layer) => blobPath(layer.digest));
      const saved = id && Layers && { Config: blobPath(id), RepoTags: name ? [name] : [], Layers };
      const files = [
        // A load prefers the format of `docker save` to the OCI layout.
        ...(saved ? ([["manifest.json", encode([saved])]] as const) : []),
        ...[...manifests].map(([one, bytes]) => [blobPath(one), bytes] as const),
        ["index.json", encode({ schemaVersion: 2, manifests: [{ ...root, annotations }] })],
        ["oci-layout", encode({ imageLayoutVersion: "1.0.0" })],
      ] as const;
      for (const [path, bytes] of files) yield* tarFile(path, bytes.byteLength, [bytes]);
      yield tarEnd();
    },
  };
}

/** A damaged blob would otherwise be noticed only by the restore. */
async function* verified(
  { digest }: Descriptor,
  chunks: AsyncIterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  const hash = createHash("sha256");
  for await (const chunk of chunks) {
    hash.update(chunk);
    yield chunk;
  }
  if (hash.digest("hex") !== digestHex(digest))
    throw failure("invalid", `blob ${digest} is damaged`);
}

function blobPath(digest: Digest): string {
  return `blobs/sha256/${digestHex(digest)}`;
}

function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}
