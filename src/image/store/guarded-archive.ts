/** Checks the archive of a user who may write only some names, before anything of it is unpacked. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { pipeline, type Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import type { ArchiveGuard } from "../../backend/images.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { detectCompression } from "../../specs/image/compression.ts";
import type { ArchivedCandidate } from "./archive.ts";
import { peekStream } from "./content/archive-spool.ts";

/** The free space is read again after this many bytes. */
const checkIntervalBytes: number = 16 * 1024 * 1024;

/**
 * Yields `bytes` while the disk has room. With `isUnpackedLater`, there must also be room for a second
 * copy of all of them.
 */
export async function* withRoomChecks(
  bytes: AsyncIterable<Uint8Array>,
  requireRoom: ArchiveGuard["requireRoom"],
  isUnpackedLater = false,
): AsyncGenerator<Uint8Array> {
  let [total, checked] = [0, 0];
  await requireRoom(0);
  for await (const chunk of bytes) {
    total += chunk.byteLength;
    if (total - checked >= checkIntervalBytes) {
      checked = total;
      await requireRoom(isUnpackedLater ? total : 0);
    }
    yield chunk;
  }
}

/** Yields the plain tar of an archive, so that its compression cannot hide its size. */
export async function* decompress(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const outer = await peekStream(archive);
  const compression = detectCompression(outer.head);
  if (compression === "none") return yield* outer.all;
  if (compression !== "gzip") throw unsupported(compression);
  // The decoder is destroyed with the error, so its reader reports it.
  const decoded: Readable = pipeline(outer.all, createGunzip(), () => {});
  try {
    const inner = await peekStream(decoded);
    if (detectCompression(inner.head) !== "none") throw unsupported("two formats");
    yield* inner.all;
  } catch (error) {
    if (error instanceof ShoalError) throw error;
    throw failure("invalid", `decompressing the archive: ${errorMessage(error)}`, error);
  }
}

/**
 * Checks the names and every layer. The store does not read a layer that it already has, so an archive
 * could otherwise claim the layer of another image, or replace its blob.
 */
export async function checkCandidates(
  candidates: readonly ArchivedCandidate[],
  guard: ArchiveGuard,
  hasLayer: (diffId: string) => boolean,
): Promise<void> {
  for (const { tags } of candidates) guard.checkNames(tags);
  const diffIds = new Map<string, string>();
  let neededBytes = 0;
  for (const { config, layers } of candidates) {
    for (const [index, { path }] of layers.entries()) {
      const expected = config.diffIds[index] ?? "";
      if (!diffIds.has(path)) {
        const hash = createHash("sha256");
        const isNew = !hasLayer(expected);
        let bytes = 0;
        // Until its digest is known, every layer must fit, which also limits the work.
        const requireRoom = (needed: number) => guard.requireRoom(neededBytes + needed);
        for await (const chunk of withRoomChecks(
          decompress(createReadStream(path)),
          requireRoom,
          true,
        )) {
          hash.update(chunk);
          bytes += chunk.byteLength;
        }
        if (isNew) neededBytes += bytes;
        diffIds.set(path, `sha256:${hash.digest("hex")}`);
      }
      if (diffIds.get(path) === expected) continue;
      throw failure(
        "invalid",
        `layer digest ${diffIds.get(path)} does not match ${expected}: the archive is damaged`,
      );
    }
  }
  await guard.requireRoom(neededBytes);
}

function unsupported(compression: string): Error {
  return failure(
    "invalid",
    `only an admin can use an archive that is compressed with ${compression}; use gzip`,
  );
}
