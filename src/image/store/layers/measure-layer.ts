/** Verifies and measures the archive of a layer without unpacking it. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { isRegularFile, readTar } from "../../../io/tar/tar-reader.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Digest } from "../../../specs/image/content-store.ts";
import type { LayerSize } from "../../../specs/image/image-store.ts";
import { decompress } from "../guarded-archive.ts";

const chunkBytes: number = 512 * 1024;

/**
 * Returns null unless the archive is a plain or gzip tar with this `diffId`. Only the core reads the
 * other formats, and it can say what is wrong with a damaged archive.
 */
export async function measureLayer(
  archive: string,
  diffId: Digest,
  signal: AbortSignal,
): Promise<LayerSize | null> {
  const file = createReadStream(archive, { highWaterMark: chunkBytes });
  const hash = createHash("sha256");
  const size = { bytes: 0, fileBytes: 0 };
  const chunks = (async function* () {
    for await (const chunk of decompress(file)) {
      signal.throwIfAborted();
      hash.update(chunk);
      size.bytes += chunk.byteLength;
      yield chunk;
    }
  })();
  try {
    // The reader closes its input at the end marker, but the digest also covers the padding.
    const unclosable = { [Symbol.asyncIterator]: () => ({ next: () => chunks.next() }) };
    for await (const entry of readTar(unclosable)) {
      if (isRegularFile(entry)) size.fileBytes += entry.size;
    }
    for await (const _padding of chunks);
    return `sha256:${hash.digest("hex")}` === diffId ? size : null;
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof ShoalError) return null;
    throw error;
  } finally {
    file.destroy();
  }
}
