/** Recognizes and extracts the archives of ADD. */
import { createReadStream } from "node:fs";
import { lstat, mkdir, open, readdir } from "node:fs/promises";
import { constants } from "node:os";
import { join } from "node:path";
import { unpackStream } from "../../../io/native/archives.ts";
import { blockBytes, hasValidChecksum } from "../../../io/tar/tar-reader.ts";
import { failure } from "../../../lib/errors.ts";
import { detectCompression } from "../../../specs/image/compression.ts";
import { isNativeError, type NativeCore, NativeError } from "../../../wire/native-core.ts";
import type { CopySource } from "./copy-sources.ts";
import type { Owner } from "./owners.ts";

/** This much of a compressed file contains its first entry. It exceeds one block of bzip2. */
const probeBytes: number = 1024 * 1024;
const unchecked = { digest: null, diffId: null, devices: "make" } as const;

/** Returns true if the file begins as a tar archive. It may write to the new directory `scratch`. */
export async function isArchive(
  native: NativeCore,
  source: CopySource,
  scratch: string,
): Promise<boolean> {
  const path = join(source.root, source.path);
  if (!(await lstat(path)).isFile()) return false;
  await using file = await open(path, "r");
  const head = Buffer.alloc(blockBytes);
  await file.read(head, 0, blockBytes, 0);
  if (hasValidChecksum(head)) return true;
  if (detectCompression(head) === "none") return false;
  await mkdir(scratch);
  const merge = { owner: null, replacesOtherTypes: true, confinesPaths: true };
  const fields = { ...unchecked, destination: scratch, into: "/", merge };
  try {
    return (
      (await unpackStream(native, fields, createReadStream(path, { end: probeBytes }))).files > 0
    );
  } catch (error) {
    if (!isNativeError(error, "invalid")) throw error;
    // The entries before an error are kept.
    return (await readdir(scratch)).length > 0;
  }
}

/** Extracts into the directory `into` of a root. If `owner` is null, the archive's owners apply. */
export async function extractArchive(
  native: NativeCore,
  source: CopySource,
  location: { readonly destination: string; readonly into: string },
  owner: Owner | null,
  signal: AbortSignal,
): Promise<void> {
  const merge = { owner, replacesOtherTypes: true, confinesPaths: false };
  const content = createReadStream(join(source.root, source.path), { signal });
  try {
    await unpackStream(native, { ...unchecked, ...location, merge }, content);
  } catch (error) {
    if (!(error instanceof NativeError)) throw error;
    if (error.errno === constants.errno.ENOTEMPTY) {
      const reason = "replacing a directory that is not empty with a file is not supported";
      throw failure("invalid", `extracting ${source.name}: ${reason}; remove it first`, error);
    }
    if (error.nativeCode !== "invalid") throw error;
    const reason = `unexpected EOF or an invalid entry: ${error.reason}`;
    throw failure("invalid", `extracting ${source.name}: ${reason}`, error);
  }
}
