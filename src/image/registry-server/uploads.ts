/** Blobs on their way to this node's registry, DATA_ROOT/images/uploads: each may come in pieces and goes on after a cut or a restart. */
import { createHash, type Hash, randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, mkdir, open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { ownEntries } from "../../io/files/own-files.ts";
import type { Digest } from "../format/content-store.ts";
import { RegistryError } from "./errors.ts";
import { blobBytesMax, uploadsMax } from "./limits.ts";
import { sha512OfFile } from "./sha512.ts";

interface Upload {
  size: number;
  hash: Hash;
  /** Ends the request that sends its bytes. */
  writer: { readonly stop: () => void; readonly ended: Promise<void> } | null;
}
export interface WholeUpload {
  readonly file: string;
  readonly sha256: Digest;
  readonly size: number;
}
/** The bytes of a request; `stop` ends it. */
export interface Piece {
  readonly bytes: AsyncIterable<Uint8Array>;
  readonly stop: () => void;
  /** Where the piece begins, when it says so. */
  readonly offset: number | null;
}

export class Uploads {
  readonly #root: string;
  readonly #open = new Map<string, Upload>();

  constructor(dataRoot: string) {
    this.#root = join(dataRoot, "images", "uploads");
  }

  async begin(): Promise<string> {
    if (this.#open.size >= uploadsMax) {
      throw new RegistryError("TOOMANYREQUESTS", `${uploadsMax} uploads are open already`);
    }
    await mkdir(this.#root, { recursive: true, mode: 0o700 });
    const id = randomBytes(16).toString("hex");
    await (await open(this.#path(id), "wx", 0o600)).close();
    this.#open.set(id, { size: 0, hash: createHash("sha256"), writer: null });
    return id;
  }

  /** Bytes that have come. */
  async size(id: string): Promise<number> {
    return (await this.#find(id)).size;
  }

  /** Adds a piece; answers the bytes that are there then. What came of a piece that was cut stays. */
  async write(id: string, piece: Piece): Promise<number> {
    const upload = await this.#find(id);
    // A client that sends again has lost its last connection, whose end may not have been noticed here.
    while (upload.writer !== null) {
      upload.writer.stop();
      await upload.writer.ended;
    }
    if (piece.offset !== null && piece.offset !== upload.size) {
      throw new RegistryError(
        "RANGE_INVALID",
        `the piece begins at byte ${piece.offset}, and ${upload.size} bytes are here`,
      );
    }
    let end = () => {};
    const ended = new Promise<void>((resolve) => {
      end = resolve;
    });
    upload.writer = { stop: piece.stop, ended };
    try {
      const file = await open(this.#path(id), "r+");
      try {
        for await (const chunk of piece.bytes) await append(file, upload, chunk);
      } finally {
        await file.close();
      }
      return upload.size;
    } finally {
      upload.writer = null;
      end();
    }
  }

  /** The whole blob, checked: its file is the caller's from then on. One with other bytes is thrown away. */
  async finish(id: string, digest: Digest): Promise<WholeUpload> {
    const { hash, size } = await this.#find(id);
    const file = this.#path(id);
    const sha256 = `sha256:${hash.copy().digest("hex")}`;
    const found = digest.startsWith("sha512:") ? await sha512OfFile(file) : sha256;
    if (found !== digest) {
      await this.cancel(id);
      throw new RegistryError("DIGEST_INVALID", `the bytes that came have the digest ${found}`);
    }
    this.#open.delete(id);
    return { file, sha256, size };
  }

  async cancel(id: string): Promise<void> {
    await this.#find(id);
    this.#open.delete(id);
    await rm(this.#path(id), { force: true });
  }

  /** Removes uploads that nobody went on with since `beforeMs`. */
  async clean(beforeMs: number): Promise<void> {
    for (const id of await ownEntries(this.#root, "images/uploads")) {
      const { mtimeMs } = await stat(this.#path(id));
      if (mtimeMs >= beforeMs || this.#open.get(id)?.writer) continue;
      this.#open.delete(id);
      await rm(this.#path(id), { force: true });
    }
  }

  #path(id: string): string {
    return join(this.#root, id);
  }

  /** One from before a restart is read again for its hash. */
  async #find(id: string): Promise<Upload> {
    const known = this.#open.get(id);
    if (known !== undefined) return known;
    const unknown = new RegistryError(
      "BLOB_UPLOAD_UNKNOWN",
      `there is no upload ${id}; begin anew`,
    );
    if (!/^[0-9a-f]{32}$/.test(id)) throw unknown;
    const upload: Upload = { size: 0, hash: createHash("sha256"), writer: null };
    try {
      for await (const chunk of createReadStream(this.#path(id))) {
        upload.hash.update(chunk);
        upload.size += chunk.length;
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") throw unknown;
      throw error;
    }
    // Another request may have read it meanwhile.
    const other = this.#open.get(id);
    if (other === undefined) this.#open.set(id, upload);
    return other ?? upload;
  }
}

async function append(file: FileHandle, upload: Upload, chunk: Uint8Array): Promise<void> {
  if (upload.size + chunk.byteLength > blobBytesMax) {
    throw new RegistryError("SIZE_INVALID", `a blob has at most ${blobBytesMax} bytes`);
  }
  // A full disk makes a write short before it makes one fail.
  for (let done = 0; done < chunk.byteLength; ) {
    const { bytesWritten } = await file.write(
      chunk,
      done,
      chunk.byteLength - done,
      upload.size + done,
    );
    done += bytesWritten;
  }
  upload.hash.update(chunk);
  upload.size += chunk.byteLength;
}
