/** Keeps a node's latest batches, one in each file, until every manager has had time to fetch them. */
import { readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import { type DiskSpace, diskLevel } from "../../../model/disk-level.ts";
import type { Batch } from "../model/batch.ts";
import { spoolBytesMax, spoolDiskShareMax } from "../model/limits.ts";

const diskBlockBytes = 4_096;
/** An idle node writes this many in a day. */
const batchesMax = 1_440;
const replyBytesMax = 256 * 1024;
/** While the disk refuses batches, this much stays in memory, because that is when they are wanted. */
const unwrittenBytesMax = 1024 * 1024;

interface Entry {
  readonly sequence: number;
  readonly bytes: number;
  /** The batch, if it has no file or is the latest. */
  text: string | null;
  isWritten: boolean;
}

export class Spool {
  readonly #directory: string;
  #entries: Entry[] = [];

  constructor(directory: string) {
    this.#directory = directory;
  }

  get lastSequence(): number {
    return this.#entries.at(-1)?.sequence ?? 0;
  }

  /** Without `keepsBatches`, the spool starts empty. */
  async open(keepsBatches: boolean): Promise<void> {
    const names = (await listDirectory(this.#directory)).filter((name) => /^\d+\.json$/.test(name));
    const entries: Entry[] = [];
    for (const sequence of names.map(Number.parseFloat).sort((a, b) => a - b)) {
      const path = this.#path(sequence);
      if (keepsBatches)
        entries.push({
          sequence,
          bytes: toDiskBytes((await stat(path)).size),
          text: null,
          isWritten: true,
        });
      else await rm(path, { force: true });
    }
    this.#entries = entries;
  }

  /** The batch can be read even if this rejects. */
  async append(batch: Batch, space: DiskSpace): Promise<void> {
    const text = JSON.stringify(batch);
    const entry = {
      sequence: batch.sequence,
      bytes: toDiskBytes(Buffer.byteLength(text)),
      text,
      isWritten: false,
    };
    const previous = this.#entries.at(-1);
    if (previous?.isWritten) previous.text = null;
    this.#entries.push(entry);
    await this.#trim(Math.min(spoolBytesMax, space.sizeBytes * spoolDiskShareMax));
    if (diskLevel(space, "enough") === "full") return;
    const write = () => writeFile(this.#path(batch.sequence), text, { mode: 0o600 });
    await write().catch(() => makeDirectories(this.#directory, 0o700).then(write));
    entry.isWritten = true;
  }

  async read(afterSequence: number): Promise<{ batches: Batch[]; hasMore: boolean }> {
    const batches: Batch[] = [];
    let replyBytes = 0;
    for (const { sequence, bytes, text } of this.#entries.filter(
      (one) => one.sequence > afterSequence,
    )) {
      if (replyBytes >= replyBytesMax) return { batches, hasMore: true };
      try {
        batches.push(JSON.parse(text ?? (await readFile(this.#path(sequence), "utf8"))) as Batch);
        replyBytes += bytes;
      } catch {
        // A power failure has cut the file off, which leaves a gap.
      }
    }
    return { batches, hasMore: false };
  }

  async #trim(budget: number): Promise<void> {
    let [bytes, unwrittenBytes] = [0, 0];
    const surplus = this.#entries.toReversed().filter((entry, age) => {
      bytes += entry.bytes;
      if (!entry.isWritten) unwrittenBytes += entry.bytes;
      return (
        age > 0 &&
        (age >= batchesMax ||
          bytes > budget ||
          (!entry.isWritten && unwrittenBytes > unwrittenBytesMax))
      );
    });
    this.#entries = this.#entries.filter((entry) => !surplus.includes(entry));
    for (const { sequence } of surplus) await rm(this.#path(sequence), { force: true });
  }

  #path(sequence: number): string {
    return join(this.#directory, `${sequence}.json`);
  }
}

function toDiskBytes(bytes: number): number {
  return Math.ceil(bytes / diskBlockBytes) * diskBlockBytes;
}
