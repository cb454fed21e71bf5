/** Reads archives that GNU tar writes in each of its formats, and damaged copies of them. */
import { execFileSync } from "node:child_process";
import { linkSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { afterAll, describe, expect, test } from "vitest";
import { rewriteArchive } from "./tar-entries.ts";
import { tarFile } from "./tar-entry.ts";
import { fileArchive } from "./tar-files.ts";
import { peekFirstEntry } from "./tar-header.ts";
import { readTar } from "./tar-reader.ts";

const root = mkdtempSync(join(tmpdir(), "shoal-tar-"));
afterAll(() => rmSync(root, { recursive: true }));
const directory = "d".repeat(90);
const longPath = `${directory}/${"ü".repeat(20)}`;
mkdirSync(join(root, directory));
writeFileSync(join(root, longPath), "content");
symlinkSync(longPath, join(root, "symlink"));
linkSync(join(root, longPath), join(root, "hardlink"));

function pack(format: string, ...paths: string[]): Buffer {
  return execFileSync("tar", ["-C", root, `--format=${format}`, "-b1", "-cf", "-", ...paths]);
}

/** Splits the bytes at offsets that are not aligned with tar's blocks. */
async function* inChunks(bytes: Buffer): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < bytes.length; offset += 77)
    yield bytes.subarray(offset, offset + 77);
}

async function list(archive: AsyncIterable<Uint8Array>): Promise<string[][]> {
  const entries: string[][] = [];
  for await (const { kind, path, linkTarget, body } of readTar(archive, { strict: true })) {
    entries.push([kind, path, linkTarget, await text(body)]);
  }
  return entries;
}

describe.each(["gnu", "pax"])("the %s format", (format) => {
  const archive = () => inChunks(pack(format, directory, "symlink", "hardlink"));
  const expected = [
    ["5", `${directory}/`, "", ""],
    ["0", longPath, "", "content"],
    ["2", "symlink", longPath, ""],
    ["1", "hardlink", longPath, ""],
  ];

  test("supports long names and link targets", async () => {
    expect(await list(archive())).toEqual(expected);
  });

  test("keeps long names when the owner is changed", async () => {
    const changed = rewriteArchive(archive(), ({ mode }) => ({ uid: 1 << 30, gid: 7, mode }));
    expect(await list(changed)).toEqual(expected);
  });

  test("is still complete after its first entry has been inspected", async () => {
    const bytes = pack(format, longPath);
    const { status, whole } = await peekFirstEntry(inChunks(bytes));
    expect([status.size, status.mode & 0o170000]).toEqual([7, 0o100000]);
    expect(await buffer(whole)).toEqual(bytes);
  });
});

test("the ustar prefix is part of the path", async () => {
  expect(await list(inChunks(pack("ustar", longPath)))).toEqual([["0", longPath, "", "content"]]);
});

test("a header with an empty name field does not end the archive", async () => {
  const file = (path: string) => ({
    path,
    mode: 0o100644,
    uid: 0,
    gid: 0,
    sizeBytes: 1,
    modifiedMs: 0,
    link: "",
    device: [0, 0],
    content: () => inChunks(Buffer.from("x")),
  });
  const entries = await list(fileArchive(Readable.from([file(longPath), file("next")])));
  expect(entries.map(([, path]) => path)).toEqual([longPath, "next"]);
});

test("a size of 8 GiB or more is read from the binary field", async () => {
  const { status } = await peekFirstEntry(tarFile("large", 9 * 2 ** 30, []));
  expect(status.size).toBe(9 * 2 ** 30);
});

test("every truncated copy of an archive is rejected", async () => {
  const bytes = pack("pax", longPath, "symlink");
  for (let length = 0; length < bytes.length; length += 128) {
    await expect(list(inChunks(bytes.subarray(0, length))), `${length}`).rejects.toThrow(
      "truncated",
    );
  }
});

test.each([
  ["a changed header", (bytes: Buffer) => bytes.fill("x", 3, 4), "checksum"],
  ["text", () => Buffer.alloc(2048, "text"), "not a tar archive"],
  ["trailing data", (bytes: Buffer) => Buffer.concat([bytes, bytes]), "follows the end marker"],
])("%s is rejected", async (_name, damage, message) => {
  await expect(list(inChunks(damage(pack("ustar", "hardlink"))))).rejects.toThrow(message);
});
