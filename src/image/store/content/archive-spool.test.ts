/**
 * Verifies that a spooling failure produces one error and no uncaught exceptions. Uses archives in
 * many small chunks and a directory where writes fail.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { packTar } from "modern-tar";
import { afterEach, beforeEach, expect, test } from "vitest";
import { spoolArchive } from "./archive-spool.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "shoal-spool-"));
});
afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

async function archive(bytes: number): Promise<Uint8Array> {
  const body = new Uint8Array(bytes).map((_, at) => at % 251);
  return await packTar([{ header: { name: "data", size: bytes, type: "file" }, body }]);
}

/** Yields the bytes as a client would send them, one chunk per event loop iteration. */
async function* chunks(bytes: Uint8Array, sent: { end: boolean }): AsyncGenerator<Uint8Array> {
  try {
    for (let at = 0; at < bytes.byteLength; at += 4096) {
      await new Promise((next) => setImmediate(next));
      yield bytes.subarray(at, at + 4096);
    }
  } finally {
    sent.end = true;
  }
}

test.each([
  ["plain", (bytes: Uint8Array) => bytes],
  ["gzip", (bytes: Uint8Array) => new Uint8Array(gzipSync(bytes, { level: 0 }))],
])("stops reading when a file cannot be written, %s", async (_kind, pack) => {
  const sent = { end: false };
  // The file already exists, so opening it fails while chunks are still arriving.
  await writeFile(join(directory, "1"), "");
  const source = chunks(pack(await archive(1_000_000)), sent);
  await expect(spoolArchive(source, directory, async () => {})).rejects.toThrow("EEXIST");
  // Chunks still in flight must not raise an uncaught exception later, which would fail the test
  // run.
  for (let turn = 0; turn < 50; turn += 1) await new Promise((next) => setImmediate(next));
  await expect.poll(() => sent.end).toBe(true);
});

test("spools a complete archive from small chunks", async () => {
  const spooled = await spoolArchive(
    chunks(await archive(100_000), { end: false }),
    directory,
    async () => {},
  );
  expect(spooled.get("data")?.size).toBe(100_000);
});
