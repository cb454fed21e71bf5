/**
 * Tests that filtering removes only the unwanted entries. Archives are filtered in chunks of
 * various sizes and read back.
 */
import { packTar, unpackTar } from "modern-tar";
import { expect, test } from "vitest";
import { filterTar } from "./tar-filter.ts";

const long = `etc/${"deep/".repeat(60)}file`;

async function* inPieces(bytes: Uint8Array, length: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += length) yield bytes.subarray(at, at + length);
}
async function whole(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const found: Uint8Array[] = [];
  for await (const chunk of chunks) found.push(chunk);
  return Buffer.concat(found);
}
const file = (name: string, text: string) => ({
  header: { name, size: text.length, type: "file" as const },
  body: text,
});

test.each([1, 100, 512, 5_000, 100_000])("in chunks of %i bytes", async (length) => {
  const archive = await packTar([
    { header: { name: "etc/", size: 0, type: "directory" } },
    file("etc/hosts", "x".repeat(700)),
    file(long, "far"),
    file("etc/passwd", "root"),
  ]);
  const without = async (...left: readonly string[]) => {
    const kept = filterTar(inPieces(archive, length), (path) => !left.includes(path));
    const entries = await unpackTar(await whole(kept));
    return entries.map(({ header, data }) => [header.name, Buffer.from(data ?? []).toString()]);
  };
  expect(await without("/etc/hosts", `/${long}`)).toEqual([
    ["etc/", ""],
    ["etc/passwd", "root"],
  ]);
  expect(await without("/etc", "/etc/hosts", "/etc/passwd")).toEqual([[long, "far"]]);
  expect(await whole(filterTar(inPieces(archive, length), () => true))).toEqual(
    Buffer.from(archive),
  );
});

test("a truncated archive is rejected", async () => {
  const archive = await packTar([file("a", "x".repeat(2_000))]);
  const cut = filterTar(inPieces(archive.subarray(0, 1_000), 100), () => true);
  await expect(whole(cut)).rejects.toThrow("the tar archive is truncated");
});
