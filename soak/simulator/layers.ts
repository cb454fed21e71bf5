/** Stands in for the core's work on layers, and makes the archives of the soak's images. */
import { mkdirSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { computeDigest } from "../../src/image/store/content/content-store.ts";
import type { Pack } from "../../src/image/store/layers/layer-blobs.ts";
import type { Unpack } from "../../src/image/store/layers/layer-cache.ts";
import { tarEnd, tarFile } from "../../src/io/tar/tar-entry.ts";
import { readTar } from "../../src/io/tar/tar-reader.ts";
import { writeFolder } from "../folder.ts";

/** The content of regular files by their relative paths. */
export type Tree = Readonly<Record<string, string>>;

export async function* toTar(
  tree: Readonly<Record<string, string | Buffer>>,
): AsyncIterable<Uint8Array> {
  for (const path of Object.keys(tree).sort()) {
    const bytes = Buffer.from(tree[path] ?? "");
    yield* tarFile(path, bytes.length, [bytes]);
  }
  yield tarEnd();
}

/** Merges unpacked layers, of which the lowest comes first. */
export function readLayers(directories: readonly string[]): Tree {
  const files = directories.flatMap((directory) =>
    readdirSync(directory, { recursive: true, encoding: "utf8" })
      .filter((path) => statSync(join(directory, path)).isFile())
      .map((path) => [path, readFileSync(join(directory, path), "utf8")]),
  );
  return Object.fromEntries(files);
}

export const pack: Pack = async (layer) => toTar(readLayers([layer]));

export const unpack: Unpack = async (archive, _diffId, destination) => {
  const bytes = readFileSync(archive);
  const tree: Record<string, string> = {};
  for await (const { path, body } of readTar(Readable.from([bytes]))) tree[path] = await text(body);
  writeFolder(destination, tree);
  mkdirSync(destination, { recursive: true });
  return { diffId: computeDigest(bytes), bytes: bytes.length };
};

/** Returns what `docker save` writes for an image of the application. Its ID depends only on its name. */
export async function* createArchive(name: string): AsyncIterable<Uint8Array> {
  const layer = Buffer.concat(await Readable.from(toTar({ server: "the application" })).toArray());
  const config = {
    architecture: "amd64",
    os: "linux",
    created: "2025-01-01T00:00:00Z",
    config: { Labels: { name } },
    rootfs: { type: "layers", diff_ids: [computeDigest(layer)] },
  };
  yield* toTar({
    "config.json": JSON.stringify(config),
    "layer.tar": layer,
    "manifest.json": JSON.stringify([
      { Config: "config.json", RepoTags: [name], Layers: ["layer.tar"] },
    ]),
  });
}
