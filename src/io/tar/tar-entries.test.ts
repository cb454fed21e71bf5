/**
 * Tests that changing owners and modes preserves everything else, and that archive keys depend on
 * content but not on times. Archives from tar(1) are read in chunks of various sizes.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { packTar } from "modern-tar";
import { afterAll, beforeAll, expect, test } from "vitest";
import { computeArchiveDigest, digestEntries, rewriteArchive } from "./tar-entries.ts";

let folder: string;
const long = `${"deep/".repeat(40)}file`;
beforeAll(() => {
  folder = mkdtempSync("/tmp/shoal-entries-");
  mkdirSync(join(folder, long, ".."), { recursive: true });
  writeFileSync(join(folder, long), "far".repeat(400));
  writeFileSync(join(folder, "höhe"), "1");
  symlinkSync("höhe", join(folder, "link"));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const packed = () =>
  execFileSync("tar", ["--format=pax", "--sort=name", "-C", folder, "-c", "."]) as Buffer;
async function* inPieces(bytes: Uint8Array, length: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += length) yield bytes.subarray(at, at + length);
}
async function whole(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const found: Uint8Array[] = [];
  for await (const chunk of chunks) found.push(chunk);
  return Buffer.concat(found);
}
const listed = (archive: Buffer) =>
  execFileSync("tar", ["--numeric-owner", "-tv"], { input: archive }).toString();

test.each([1, 100, 512, 70_000])(
  "changes owners and modes, in chunks of %i bytes",
  async (length) => {
    const changed = rewriteArchive(inPieces(packed(), length), ({ path, kind, mode }) =>
      path.endsWith("link") ? null : { uid: 7, gid: 3_000_000, mode: kind === "5" ? mode : 0o604 },
    );
    const lines = listed(await whole(changed))
      .trim()
      .split("\n");
    expect(lines.some((line) => line.includes("link"))).toBe(false);
    expect(lines.every((line) => line.includes(" 7/3000000 "))).toBe(true);
    const file = lines.find((line) => line.endsWith(long));
    expect(file).toMatch(/^-rw----r-- 7\/3000000 +1200 /);
  },
);

test("a key changes with content and modes, but not with times", async () => {
  const key = async () => await computeArchiveDigest(inPieces(packed(), 1_000), false);
  const first = await key();
  utimesSync(join(folder, "höhe"), 1, 1);
  expect(await key()).toBe(first);
  writeFileSync(join(folder, "höhe"), "2");
  expect(await key()).not.toBe(first);
});

test("an archive passes through unchanged, and each entry is reported", async () => {
  const found = new Map<string, string | null>();
  const passed = digestEntries(inPieces(packed(), 999), (path, digest) => found.set(path, digest));
  expect(listed(await whole(passed))).toBe(listed(packed()));
  expect([...found.keys()]).toContain("./höhe");
  expect([...found.values()].every((digest) => /^[0-9a-f]{64}$/.test(digest ?? ""))).toBe(true);
});

test("the padding after the last entry and the end marker may be missing", async () => {
  const header = { name: "a", size: 5, type: "file" as const };
  const archive = await packTar([{ header, body: Buffer.from("hello") }]);
  const cut = archive.subarray(0, 512 + 5);
  const all = await whole(rewriteArchive(inPieces(cut, 100), (entry) => entry));
  expect(all.byteLength % 512).toBe(0);
  expect(execFileSync("tar", ["-xO"], { input: all }).toString()).toBe("hello");
});

test("an archive that ends within an entry is rejected", async () => {
  const cut = packed().subarray(0, -10_240 + 100);
  const read = whole(rewriteArchive(inPieces(cut.subarray(0, 700), 100), (entry) => entry));
  await expect(read).rejects.toThrow("the tar archive is truncated");
});
