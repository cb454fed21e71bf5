/** A rotated file of audit entries, with one JSON object on each line. */

import {
  closeSync,
  fstatSync,
  mkdirSync,
  openSync,
  readSync,
  renameSync,
  writeSync,
} from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { dirname } from "node:path";
import { readLines } from "../../../../io/programs/lines.ts";
import {
  type AuditEntry,
  type AuditPage,
  type AuditQuery,
  auditEntriesMax,
  matchesAuditQuery,
} from "../../model/audit.ts";

export const auditFileBytesMax: number = 20_000_000;
/** The number of files, including the current one. */
export const auditFilesMax = 5;

export class AuditFile {
  readonly #path: string;
  readonly #bytesMax: number;
  #fd: number | null = null;
  #bytes = 0;

  constructor(path: string, bytesMax: number = auditFileBytesMax) {
    this.#path = path;
    this.#bytesMax = bytesMax;
  }

  /** Writes synchronously, so that the entry exists before the client receives its response. */
  append(entry: AuditEntry): void {
    const line = Buffer.from(`${JSON.stringify(entry)}\n`);
    try {
      let fd = this.#fd ?? this.#open();
      if (this.#bytes > 0 && this.#bytes + line.length > this.#bytesMax) fd = this.#rotate();
      const written = writeSync(fd, line);
      this.#bytes += written;
      if (written < line.length) throw new Error("no space left on device");
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Returns the newest matching entries. Lines that a crash or a full disk damaged are skipped. */
  async read(query: AuditQuery): Promise<AuditPage> {
    const files: FileHandle[] = [];
    let entries: AuditEntry[] = [];
    let count = 0;
    try {
      // Open the newest file first. A concurrent rotation can then repeat a file, but not hide one.
      for (let age = 0; age < auditFilesMax; age++) {
        const file = await open(this.#pathAt(age)).catch(ignoreMissing);
        if (file !== undefined) files.unshift(file);
      }
      const inodes = new Set<number>();
      for (const file of files) {
        const { ino } = await file.stat();
        if (inodes.has(ino)) continue;
        inodes.add(ino);
        await readLines(file.createReadStream({ autoClose: false }), (line) => {
          const entry = parseLine(line);
          if (entry === null || !matchesAuditQuery(entry, query)) return;
          count += 1;
          if (entries.push(entry) >= 2 * auditEntriesMax) entries = entries.slice(-auditEntriesMax);
        });
      }
    } finally {
      await Promise.all(files.map((file) => file.close()));
    }
    const Truncated = count > auditEntriesMax;
    return { Entries: entries.slice(-auditEntriesMax), Truncated, Unreachable: [] };
  }

  close(): void {
    if (this.#fd !== null) closeSync(this.#fd);
    this.#fd = null;
  }

  #open(): number {
    mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
    const fd = openSync(this.#path, "a+", 0o600);
    this.#fd = fd;
    this.#bytes = fstatSync(fd).size;
    const lastByte = Buffer.from("\n");
    if (this.#bytes > 0) readSync(fd, lastByte, 0, 1, this.#bytes - 1);
    // Terminate an incomplete line, so that it does not damage the next entry.
    if (lastByte.toString() !== "\n") this.#bytes += writeSync(fd, "\n");
    return fd;
  }

  #rotate(): number {
    this.close();
    for (let age = auditFilesMax - 1; age > 0; age--) {
      try {
        renameSync(this.#pathAt(age - 1), this.#pathAt(age));
      } catch (error) {
        ignoreMissing(error);
      }
    }
    return this.#open();
  }

  #pathAt(age: number): string {
    return age === 0 ? this.#path : `${this.#path}.${age}`;
  }
}

function ignoreMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  return undefined;
}

function parseLine(line: string): AuditEntry | null {
  try {
    return JSON.parse(line) as AuditEntry | null;
  } catch {
    return null;
  }
}
