/** Reads the status of an archive's first entry without consuming the archive. */
import type { PathStatus } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { readTar } from "./tar-reader.ts";

/** The file type bits of a mode, by tar type flag. */
const fileTypes: Readonly<Record<string, number>> = {
  "0": 0o100000,
  "\0": 0o100000,
  "2": 0o120000,
  "3": 0o020000,
  "4": 0o060000,
  "5": 0o040000,
  "6": 0o010000,
};

/** Reads up to the first header. `whole` yields the archive from its first byte. */
export async function peekFirstEntry(archive: AsyncIterable<Uint8Array>): Promise<{
  readonly status: Omit<PathStatus, "name">;
  readonly whole: AsyncIterable<Uint8Array>;
}> {
  const iterator = archive[Symbol.asyncIterator]();
  // This iterable has no `return` method, so a reader that stops early leaves the archive open.
  const remaining = { [Symbol.asyncIterator]: () => ({ next: () => iterator.next() }) };
  const consumed: Uint8Array[] = [];
  async function* recordChunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of remaining) {
      consumed.push(chunk);
      yield chunk;
    }
  }
  async function* replay(): AsyncGenerator<Uint8Array> {
    yield* consumed;
    for await (const chunk of remaining) yield chunk;
  }
  for await (const { size, kind, mode, modifiedMs, linkTarget } of readTar(recordChunks())) {
    const status = { size, mode: (fileTypes[kind] ?? 0) | mode, modifiedMs, linkTarget };
    return { status, whole: replay() };
  }
  throw failure("internal", "reading an archive: it has no entries");
}
