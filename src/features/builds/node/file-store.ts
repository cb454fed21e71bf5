/**
 * The files that a stack's clients have uploaded to this node, each named after its digest and size.
 * They are not synced to the disk, so a file is verified whenever it is read.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { eachInSteps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { RetryableFailure } from "../channel.ts";
import { storedBytesMax, storedFilesMax } from "../model/limits.ts";
import type { FileEntry } from "../model/messages.ts";

/** A file of up to this size is read and written in one call. */
const smallBytesMax: number = 256 * 1024;
const partialName = "partial";

export class FileStore {
  readonly #directory: string;
  readonly #names: Set<string>;
  /** The files that the entries of the last `prepare` do not need. */
  #others: readonly string[] = [];

  private constructor(directory: string, names: readonly string[]) {
    this.#directory = directory;
    this.#names = new Set(names);
  }

  /** Only one store may be open on a directory. */
  static async open(directory: string): Promise<FileStore> {
    await rm(join(directory, partialName), { force: true });
    return new FileStore(directory, await readdir(directory));
  }

  /**
   * Returns the files that are not stored, each content once. If the store would exceed its limits,
   * it first removes the files that `entries` do not need.
   */
  async prepare(entries: readonly FileEntry[]): Promise<readonly FileEntry[]> {
    const needed = new Set<string>();
    const missing: FileEntry[] = [];
    const others: string[] = [];
    let bytes = 0;
    await runInSlices(
      eachInSteps(entries, (entry) => {
        const name = getName(entry);
        if (entry[2] === 0 || needed.has(name)) return;
        needed.add(name);
        bytes += entry[2];
        if (!this.#names.has(name)) missing.push(entry);
      }),
    );
    await runInSlices(
      eachInSteps(this.#names, (name) => {
        if (needed.has(name)) return;
        others.push(name);
        bytes += getSize(name);
      }),
    );
    this.#others = others;
    if (bytes > storedBytesMax || needed.size + others.length > storedFilesMax)
      await this.removeOthers();
    return missing;
  }

  /** The size of the files that the prepared entries do not need. */
  get otherBytes(): number {
    return this.#others.reduce((sum, name) => sum + getSize(name), 0);
  }

  async removeOthers(): Promise<void> {
    await this.#remove(this.#others);
    this.#others = [];
  }

  /** `read` returns at least one and at most `bytesMax` of the next bytes of the file. */
  async write(entry: FileEntry, read: (bytesMax: number) => Promise<Buffer>): Promise<void> {
    const [path, , sizeBytes, digest] = entry;
    const hash = createHash("sha256");
    const receive = async function* () {
      for (let left = sizeBytes; left > 0;) {
        const chunk = await read(left);
        left -= chunk.byteLength;
        hash.update(chunk);
        yield chunk;
      }
      if (hash.digest("hex") === digest) return;
      throw new RetryableFailure(`${path} changed while it was uploaded`, { with: "new-upload" });
    };
    const target = join(this.#directory, getName(entry));
    if (sizeBytes <= smallBytesMax) {
      const chunks: Buffer[] = [];
      for await (const chunk of receive()) chunks.push(chunk);
      await writeFile(target, Buffer.concat(chunks), { mode: 0o600 });
    } else {
      const partial = join(this.#directory, partialName);
      const file = await open(partial, "w", 0o600);
      try {
        await writeFile(file, receive());
        await rename(partial, target);
      } finally {
        await file.close();
        await rm(partial, { force: true });
      }
    }
    this.#names.add(getName(entry));
  }

  /** Returns the content. The last chunk is yielded only after the whole file has been verified. */
  read(entry: FileEntry): AsyncIterable<Uint8Array> {
    const [, , sizeBytes] = entry;
    const stored = join(this.#directory, getName(entry));
    if (sizeBytes === 0) return (async function* () {})();
    if (sizeBytes > smallBytesMax) return this.#verify(entry, async () => createReadStream(stored));
    const reading = readFile(stored);
    // The error is thrown when the content is consumed, which may be never.
    reading.catch(() => {});
    return this.#verify(entry, async () => [await reading]);
  }

  async *#verify(
    [path, , , digest]: FileEntry,
    open: () => Promise<AsyncIterable<Buffer> | Iterable<Buffer>>,
  ): AsyncGenerator<Uint8Array> {
    const hash = createHash("sha256");
    let last: Buffer = Buffer.alloc(0);
    for await (const chunk of await open()) {
      if (last.byteLength > 0) yield last;
      last = chunk;
      hash.update(last);
    }
    if (hash.digest("hex") !== digest) {
      // What has damaged one file, such as a power loss, has probably damaged others.
      await this.#remove([...this.#names]);
      throw new RetryableFailure(`the node's copy of ${path} was damaged`, { with: "new-upload" });
    }
    yield last;
  }

  async #remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await rm(join(this.#directory, name), { force: true });
      this.#names.delete(name);
    }
  }
}

function getName([, , sizeBytes, digest]: FileEntry): string {
  return `${digest}-${sizeBytes}`;
}

function getSize(name: string): number {
  return Number(name.split("-")[1]) || 0;
}
