/**
 * Temporarily loads a cache image from a directory on the build client, so that its steps can be
 * imported.
 */
import type { BlobDirectory } from "../../backend/builds.ts";
import { readBytes } from "../../io/http-client/read.ts";
import type { Image } from "../../model/image.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { parseOciManifest } from "../../specs/image/manifest.ts";
import type { BlobSource } from "../../specs/image/registry.ts";

/** Maximum size of a manifest, in bytes. */
const manifestBytesMax: number = 4 * 1024 * 1024;

/**
 * Loads the image with the manifest `digest` and passes it to `callback`. An image that did not
 * exist before is removed afterwards. Layers that `callback` has retained are kept.
 */
export async function withStoredImage(
  images: ImageStore,
  digest: string,
  directory: BlobDirectory,
  signal: AbortSignal,
  callback: (image: Image) => void,
): Promise<void> {
  const manifest = await readBytes(directory.read(digest, 0), manifestBytesMax, digest);
  const existing = images.find(parseOciManifest(manifest, digest).config.digest);
  if (existing !== null) return callback(existing);
  const source: BlobSource = {
    blob: async (blob, offset) => directory.read(blob.digest, offset),
    manifest: async () => ({
      descriptor: { mediaType: "", digest, size: manifest.byteLength },
      bytes: manifest,
    }),
  };
  const name = `build-cache@${digest}`;
  for await (const _line of images.pull(name, source, { platform: null, signal }));
  try {
    callback(await images.get(name));
  } finally {
    await images.remove(name, { force: false, prune: false });
  }
}
