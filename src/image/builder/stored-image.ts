/** An image whose blobs lie in a directory of a build's client, for as long as its steps are learnt. */
import type { BlobDirectory } from "../../backend/builds.ts";
import type { Image } from "../../model/image.ts";
import type { ImageStore } from "../format/image-store.ts";
import { parseOciManifest } from "../format/manifest.ts";
import type { BlobSource } from "../format/registry.ts";
import { readBytes } from "../registry-client/http/read.ts";

/** Largest manifest, in bytes. */
const manifestBytesMax: number = 4 * 1024 * 1024;

/** `digest`: of its manifest. What `use` does not take hold of goes again, unless the image was here before. */
export async function withStoredImage(
  images: ImageStore,
  digest: string,
  directory: BlobDirectory,
  signal: AbortSignal,
  use: (image: Image) => void,
): Promise<void> {
  const manifest = await readBytes(directory.read(digest, 0), manifestBytesMax, digest);
  const known = images.find(parseOciManifest(manifest, digest).config.digest);
  if (known !== null) return use(known);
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
    use(await images.get(name));
  } finally {
    await images.remove(name, { force: false, prune: false });
  }
}
