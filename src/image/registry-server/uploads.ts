/**
 * Blob uploads to this node's registry, stored in DATA_ROOT/images/uploads. An upload may arrive in
 * chunks, and can be resumed after a disconnect or restart.
 */
import { createHash, type Hash, randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { listManagedEntries } from "../../io/files/own-files.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import { RegistryError } from "./errors.ts";
import { blobBytesMax, uploadsMax } from "./limits.ts";
import { sha512FileDigest } from "./sha512.ts";

interface Upload {
  size: number;
  hash: Hash;
  /** The request that is currently writing to the upload, if any. */
  writer: { readonly stop: () => void; readonly ended: Promise<void> } | null;
}
export interface CompletedUpload {
  readonly file: string;
  readonly sha256: Digest;
  readonly size: number;
}
/** The body of one upload request. `stop` aborts the request. */
export interface UploadChunk {
  readonly bytes: AsyncIterable<Uint8Array>;
  readonly stop: () => void;
  /** The start offset from Content-Range, or null if the request has none. */
  readonly offset: number | null;
}

export class Uploads {
  readonly #root: string;
  readonly #uploads = new Map<string, Upload>();

  constructor(dataRoot: string) {
    this.#root = join(dataRoot, "images", "uploads");
  }

  async begin(): Promise<string> {
    if (this.#uploads.size >= uploadsMax) {
      throw new RegistryError(
        "TOOMANYREQUESTS",
        `the limit of ${uploadsMax} concurrent uploads has been reached`,
      );
    }
    await makeDirectories(this.#root, 0o700);
    const id = randomBytes(16).toString("hex");
    await (await open(this.#path(id), "wx", 0o600)).close();
    this.#uploads.set(id, { size: 0, hash: createHash("sha256"), writer: null });
    return id;
  }

  /** Returns the number of bytes received so far. */
  async size(id: string): Promise<number> {
    return (await this.#find(id)).size;
  }

  /**
   * Appends a chunk and returns the new size. If the chunk is interrupted, the bytes received so
   * far are kept.
   */
  async write(id: string, body: UploadChunk): Promise<number> {
    const upload = await this.#find(id);
    // If another request is still writing, the client has lost that connection and the server has
    // not noticed yet. Abort the old request.
    while (upload.writer !== null) {
      upload.writer.stop();
      await upload.writer.ended;
    }
    if (body.offset !== null && body.offset !== upload.size) {
      throw new RegistryError(
        "RANGE_INVALID",
        `the chunk starts at byte ${body.offset}, but the upload has ${upload.size} bytes`,
      );
    }
    let markEnded = () => {};
    const ended = new Promise<void>((resolve) => {
      markEnded = resolve;
    });
    upload.writer = { stop: body.stop, ended };
    try {
      const file = await open(this.#path(id), "r+");
      try {
        for await (const chunk of body.bytes) await append(file, upload, chunk);
      } finally {
        await file.close();
      }
      return upload.size;
    } finally {
      upload.writer = null;
      markEnded();
    }
  }

  /**
   * Verifies the upload and hands its file to the caller. If the digest does not match, the upload
   * is discarded.
   */
  async finish(id: string, digest: Digest): Promise<CompletedUpload> {
    const { hash, size } = await this.#find(id);
    const file = this.#path(id);
    const sha256 = `sha256:${hash.copy().digest("hex")}`;
    const actualDigest = digest.startsWith("sha512:") ? await sha512FileDigest(file) : sha256;
    if (actualDigest !== digest) {
      await this.cancel(id);
      throw new RegistryError(
        "DIGEST_INVALID",
        `the uploaded content has the digest ${actualDigest}`,
      );
    }
    this.#uploads.delete(id);
    return { file, sha256, size };
  }

  async cancel(id: string): Promise<void> {
    await this.#find(id);
    this.#uploads.delete(id);
    await rm(this.#path(id), { force: true });
  }

  /** Removes uploads that have been idle since `beforeMs`. */
  async removeIdle(beforeMs: number): Promise<void> {
    for (const id of await listManagedEntries(this.#root, "images/uploads")) {
      const { mtimeMs } = await stat(this.#path(id));
      if (mtimeMs >= beforeMs || this.#uploads.get(id)?.writer) continue;
      this.#uploads.delete(id);
      await rm(this.#path(id), { force: true });
    }
  }

  #path(id: string): string {
    return join(this.#root, id);
  }

  /** Returns an upload. One that was started before a restart is reread to restore its hash. */
  async #find(id: string): Promise<Upload> {
    const existing = this.#uploads.get(id);
    if (existing !== undefined) return existing;
    const notFound = new RegistryError(
      "BLOB_UPLOAD_UNKNOWN",
      `there is no upload ${id}; start a new upload`,
    );
    if (!/^[0-9a-f]{32}$/.test(id)) throw notFound;
    const upload: Upload = { size: 0, hash: createHash("sha256"), writer: null };
    try {
      for await (const chunk of createReadStream(this.#path(id))) {
        upload.hash.update(chunk);
        upload.size += chunk.length;
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") throw notFound;
      throw error;
    }
    // Another request may have loaded the upload in the meantime.
    const concurrentUpload = this.#uploads.get(id);
    if (concurrentUpload === undefined) this.#uploads.set(id, upload);
    return concurrentUpload ?? upload;
  }
}

async function append(file: FileHandle, upload: Upload, chunk: Uint8Array): Promise<void> {
  if (upload.size + chunk.byteLength > blobBytesMax) {
    throw new RegistryError("SIZE_INVALID", `the blob exceeds the limit of ${blobBytesMax} bytes`);
  }
  // Loop, because a nearly full disk causes a short write before it causes an error.
  for (let offset = 0; offset < chunk.byteLength;) {
    const { bytesWritten } = await file.write(
      chunk,
      offset,
      chunk.byteLength - offset,
      upload.size + offset,
    );
    offset += bytesWritten;
  }
  upload.hash.update(chunk);
  upload.size += chunk.byteLength;
}
