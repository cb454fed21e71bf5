import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { gzipSync } from "node:zlib";
import { packTar } from "modern-tar";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { openImageStore } from "./store.ts";

let root: string;
let store: ImageStore;

beforeEach(async () => {
  root = await mkdtemp("/tmp/shoal-images-");
  store = await openStore();
});
afterEach(async () => {
  await rm(root, { recursive: true, force: true });
});

/**
 * The archive that `pack` returns for each layer. Like the core, it produces the same bytes for the
 * same tree.
 */
const tars = new Map<string, Uint8Array>();

/** A slower substitute for the core's `unpack`, which runs tar(1) and hashes the tar. */
async function unpack(archive: string, diffId: string | null, destination: string) {
  const bytes = await readFile(archive);
  const plain = bytes[0] === 0x1f ? execFileSync("gzip", ["-dc", archive]) : bytes;
  const found = `sha256:${sum(plain)}`;
  if (diffId !== null && diffId !== found) {
    throw failure("invalid", `layer digest ${found} does not match ${diffId}`);
  }
  tars.set(found.slice(-64), plain);
  await mkdir(destination, { recursive: true });
  execFileSync("tar", ["-xf", archive, "-C", destination]);
  return { diffId: found, bytes: plain.byteLength };
}

function openStore(): Promise<ImageStore> {
  return openImageStore({
    dataRoot: root,
    unpack,
    pack: async (layer) => Readable.from([tars.get(layer.slice(-64))]),
    clock: systemClock,
    log: silentLog,
    machine: "x86_64",
  });
}

function sum(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex");
}
function file(name: string, body: string | Uint8Array) {
  const bytes = typeof body === "string" ? new TextEncoder().encode(body) : body;
  return { header: { name, size: bytes.byteLength, type: "file" as const }, body: bytes };
}
async function layerOf(text: string): Promise<Uint8Array> {
  return await packTar([
    { header: { name: "etc/", size: 0, type: "directory" } },
    file("etc/passwd", text),
  ]);
}
interface TestArchive {
  readonly archive: Uint8Array;
  readonly id: string;
  readonly diffId: string;
}

async function dockerArchive(
  tags: readonly string[],
  layer: Uint8Array,
  over: { layer?: Uint8Array; config?: object; diffIds?: readonly string[]; name?: string } = {},
): Promise<TestArchive> {
  const diffId = `sha256:${sum(layer)}`;
  const config = JSON.stringify({
    os: "linux",
    architecture: "amd64",
    config: { Cmd: ["sh"] },
    rootfs: { type: "layers", diff_ids: over.diffIds ?? [diffId] },
    ...over.config,
  });
  const name = over.name ?? `${sum(config)}.json`;
  const manifest = [{ Config: name, RepoTags: tags, Layers: ["l/layer.tar"] }];
  const archive = await packTar([
    file(name, config),
    file("l/layer.tar", over.layer ?? layer),
    file("manifest.json", JSON.stringify(manifest)),
  ]);
  return { archive, id: `sha256:${sum(config)}`, diffId };
}

async function ociArchive(name: string, layer: Uint8Array, spoil = false): Promise<TestArchive> {
  const diffId = `sha256:${sum(layer)}`;
  const packed = gzipSync(layer);
  const config = JSON.stringify({
    os: "linux",
    architecture: "amd64",
    rootfs: { type: "layers", diff_ids: [diffId] },
  });
  const blob = (bytes: Uint8Array | string) => ({
    mediaType: "application/octet-stream",
    digest: `sha256:${sum(bytes)}`,
    size: Buffer.byteLength(bytes),
  });
  const manifest = JSON.stringify({ config: blob(config), layers: [blob(packed)] });
  const entry = {
    ...blob(manifest),
    annotations: { "io.containerd.image.name": name },
  };
  const stored = spoil ? Buffer.concat([packed.subarray(0, -1), Buffer.from([1])]) : packed;
  const archive = await packTar([
    file("oci-layout", '{"imageLayoutVersion":"1.0.0"}'),
    file("index.json", JSON.stringify({ manifests: [entry] })),
    file(`blobs/sha256/${sum(manifest)}`, manifest),
    file(`blobs/sha256/${sum(config)}`, config),
    file(`blobs/sha256/${sum(packed)}`, stored),
  ]);
  return { archive, id: `sha256:${sum(config)}`, diffId };
}

const saveLayer = await layerOf("saved");

async function* chunks(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += 1_000) yield bytes.subarray(at, at + 1_000);
}
async function load(
  archive: Uint8Array,
  platforms: string | null = null,
): Promise<readonly string[]> {
  const lines: string[] = [];
  for await (const line of store.load(chunks(archive), platforms)) lines.push(line);
  return lines;
}
const quietly = { force: false, prune: true };

/** Asserts that only the given numbers of images and layers are on disk. */
async function expectOnly(images: number, layers: number): Promise<void> {
  expect(await readdir(join(root, "images", "tmp"))).toEqual([]);
  expect(await readdir(join(root, "images", "records"))).toHaveLength(images);
  expect(await readdir(join(root, "layers", "sha256"))).toHaveLength(layers);
}

describe("load", () => {
  test("loads a plain or gzipped docker-archive, and finds it by name and ID after a restart", async () => {
    const made = await dockerArchive(["a:1", "host:5000/b:2"], await layerOf("root:x:0:0::/:\n"));
    expect(await load(made.archive)).toEqual(["Loaded image: a:1", "Loaded image: host:5000/b:2"]);
    expect(await load(gzipSync(made.archive))).toHaveLength(2);
    await expectOnly(1, 1);
    for (const open of [false, true]) {
      if (open) store = await openStore();
      for (const name of ["a:1", "host:5000/b:2", made.id, made.id.slice(7, 19)]) {
        expect((await store.get(name)).id).toBe(made.id);
      }
      const image = await store.get("a:1");
      expect(image.tags).toEqual(["a:1", "host:5000/b:2"]);
      expect(image.sizeBytes).toBeGreaterThan(0);
      expect(
        new TextDecoder().decode((await store.readFile(image, "/etc/passwd")) ?? undefined),
      ).toBe("root:x:0:0::/:\n");
      expect(await store.readFile(image, "/etc/none")).toBeNull();
    }
    // The name "a" would not work here, because one ID in sixteen starts with it.
    await expect(store.get("host:5000/b")).rejects.toThrow("No such image: host:5000/b:latest");
  });

  test("loads an OCI layout and shares its layers with an existing image", async () => {
    const layer = await layerOf("x");
    await load((await dockerArchive(["a:1"], layer)).archive);
    const made = await ociArchive("docker.io/library/o:1", layer);
    expect(await load(made.archive)).toEqual(["Loaded image: o:1"]);
    await expectOnly(2, 1);
    expect((await store.get("o:1")).digests).toHaveLength(1);
    await store.remove("a:1", quietly);
    await expectOnly(1, 1);
    await store.remove("o:1", quietly);
    await expectOnly(0, 0);
  });

  test("says when a tag is taken from another image", async () => {
    const old = await dockerArchive(["a:1"], await layerOf("old"));
    await load(old.archive);
    expect(await load((await dockerArchive(["a:1"], await layerOf("new"))).archive)).toEqual([
      `The image a:1 already exists, renaming the old one with ID ${old.id} to empty string`,
      "Loaded image: a:1",
    ]);
  });

  test("an image for another architecture is loaded", async () => {
    const config = { config: { architecture: "arm64" } };
    const made = await dockerArchive(["arm:1"], await layerOf("x"), config);
    expect(await load(made.archive)).toEqual(["Loaded image: arm:1"]);
    expect((await store.get("arm:1")).architecture).toBe("arm64");
  });

  const good = async () => (await dockerArchive(["a:1"], await layerOf("x"))).archive;
  test.each<readonly [string, () => Promise<Uint8Array>, string | RegExp]>([
    ["nothing", async () => new Uint8Array(), "the archive is empty"],
    ["noise", async () => randomBytes(5_000), "corrupt or not a tar archive"],
    [
      "a cut archive",
      async () => (await good()).subarray(0, 3_000),
      "the tar archive is truncated",
    ],
    ["a cut gzip", async () => gzipSync(await good()).subarray(0, 200), "it is corrupt"],
    ["no manifest", () => packTar([file("x", "y")]), "neither manifest.json"],
    [
      "a docker before 1.10",
      () => packTar([file("repositories", "{}")]),
      "Docker versions before 1.10",
    ],
    [
      "a path that leaves",
      () => packTar([file("../../etc/passwd", "y")]),
      'path "../../etc/passwd" leaves the archive',
    ],
    ["manifest no JSON", () => packTar([file("manifest.json", "{")]), "manifest.json is not valid"],
    [
      "another layer than the digest",
      async () =>
        (await dockerArchive(["a:1"], await layerOf("x"), { layer: await layerOf("y") })).archive,
      /digest .* does not match sha256:/,
    ],
    [
      "a config under a wrong name",
      async () =>
        (await dockerArchive(["a:1"], await layerOf("x"), { name: `${"0".repeat(64)}.json` }))
          .archive,
      /digest .* does not match sha256:0000/,
    ],
    [
      "a layer too few",
      async () => (await dockerArchive(["a:1"], await layerOf("x"), { diffIds: [] })).archive,
      "layers length mismatch",
    ],
    [
      "a blob with a flipped bit",
      async () => (await ociArchive("o:1", await layerOf("x"), true)).archive,
      "does not match",
    ],
    [
      "a tag that is none",
      async () => (await dockerArchive(["A:1"], await layerOf("x"))).archive,
      "must be lowercase",
    ],
  ])("rejects %s and leaves nothing behind", async (_name, make, message) => {
    await expect(load(await make())).rejects.toThrow(message);
    await expectOnly(0, 0);
    expect(existsSync("/tmp/etc/passwd")).toBe(false);
  });

  test("removes the leftovers of a crash at the next start", async () => {
    await load(await good());
    await mkdir(join(root, "images", "tmp", "c".repeat(16)), { recursive: true });
    await mkdir(join(root, "layers", "sha256", "b".repeat(64)), { recursive: true });
    store = await openStore();
    await expectOnly(1, 1);
  });

  test("reports the file name of a corrupt record", async () => {
    await load(await good());
    const [name = ""] = await readdir(join(root, "images", "records"));
    const path = join(root, "images", "records", name);
    const text = await readFile(path, "utf8");
    await writeFile(path, text.replace(/"bytes":\d/, '"bytes":9'));
    await expect(openStore()).rejects.toThrow(`reading ${path}: it is damaged`);
    await writeFile(path, text.slice(0, 40));
    await expect(openStore()).rejects.toThrow(`reading ${path}: it is damaged`);
  });
});

/**
 * Creates an OCI layout with a one-layer image for each of `platforms`. They share one name if
 * `flat` is set, and are in a nested index otherwise.
 */
async function manyPlatforms(platforms: readonly string[], flat: boolean): Promise<Uint8Array> {
  const blobs = new Map<string, string | Uint8Array>();
  const put = (body: string | Uint8Array, more: object = {}) => {
    blobs.set(sum(body), body);
    return { ...more, digest: `sha256:${sum(body)}`, size: Buffer.byteLength(body) };
  };
  const layer = await layerOf("x");
  const annotations = { "org.opencontainers.image.ref.name": "many:1" };
  const entries = platforms.map((text) => {
    const [os, architecture] = text.split("/");
    const rootfs = { type: "layers", diff_ids: [`sha256:${sum(layer)}`] };
    const config = put(JSON.stringify({ os, architecture, rootfs }));
    const manifest = JSON.stringify({ config, layers: [put(layer)] });
    return put(manifest, { platform: { os, architecture }, ...(flat && { annotations }) });
  });
  const mediaType = "application/vnd.oci.image.index.v1+json";
  const inner = put(JSON.stringify({ manifests: entries }), { mediaType, annotations });
  return await packTar([
    file("oci-layout", '{"imageLayoutVersion":"1.0.0"}'),
    file("index.json", JSON.stringify({ manifests: flat ? entries : [inner] })),
    ...[...blobs].map(([hex, body]) => file(`blobs/sha256/${hex}`, body)),
  ]);
}

test.each([true, false])(
  "loads the node's platform from a multi-platform archive, flat %s",
  async (flat) => {
    const platforms = ["windows/amd64", "linux/arm64", "linux/amd64", "linux/s390x"];
    for (const order of [platforms, platforms.toReversed()]) {
      const lines = await load(await manyPlatforms(order, flat));
      expect(lines.filter((line) => line.startsWith("Loaded"))).toEqual(["Loaded image: many:1"]);
      expect(await store.get("many:1")).toMatchObject({ os: "linux", architecture: "amd64" });
    }
    await expect(store.get("many:1", "linux/arm64")).rejects.toThrow(
      "image with reference many:1 was found but its platform (linux/amd64) does not match the specified platform (linux/arm64)",
    );
  },
);

test("loads and saves several platforms, and rejects a missing one", async () => {
  const archive = await manyPlatforms(["linux/arm64", "linux/amd64"], false);
  await expect(load(archive, "linux/s390x")).rejects.toThrow(
    "no image for the platform linux/s390x",
  );
  const [own, other = ""] = await load(archive, "linux/arm64,linux/amd64");
  expect(own).toBe("Loaded image: many:1");
  const foreign = other.replace("Loaded image ID: ", "");
  expect((await store.get(foreign)).architecture).toBe("arm64");
  const saved = (...names: string[]) =>
    Readable.from(store.save(names, "linux/amd64,linux/arm64")).toArray();
  expect(await saved("many:1", foreign)).not.toEqual([]);
  await expect(saved("many:1")).rejects.toThrow(
    "does not match the specified platform (linux/arm64)",
  );
});

test("an image without layers is loaded", async () => {
  const config = '{"os":"linux","rootfs":{"type":"layers","diff_ids":null}}';
  const manifest = '[{"Config":"config","RepoTags":["empty:1"],"Layers":null}]';
  await load(await packTar([file("config", config), file("manifest.json", manifest)]));
  expect((await store.get("empty:1")).diffIds).toEqual([]);
});

test("imports an empty body, but not for another OS or under the name sha256", async () => {
  const imported = (reference: string, platform: string | null) =>
    store.importRoot(chunks(new Uint8Array()), { reference, platform, changes: [], message: "" });
  await expect(imported("a", "macos")).rejects.toThrow("operating system is not supported");
  await expect(imported("sha256:1", null)).rejects.toThrow("ambiguous tag");
  expect(await store.list()).toEqual([]);
  const id = await imported("a", null);
  await expect(store.tag(id, "sha256:x")).rejects.toThrow("ambiguous tag");
});

test("mounts a duplicate layer once, but counts each occurrence in the history", async () => {
  const [one, two] = [await layerOf("1"), await layerOf("2")];
  const ids = [one, two, one].map((layer) => `sha256:${sum(layer)}`);
  const step = (name: string, empty = false) => ({ created_by: name, empty_layer: empty });
  const config = JSON.stringify({
    rootfs: { type: "layers", diff_ids: ids },
    history: [step("a"), step("b", true), step("c"), step("d")],
  });
  const manifest = [{ Config: "c", RepoTags: ["twice:1"], Layers: ["1", "2", "1"] }];
  await load(
    await packTar([
      file("c", config),
      file("1", one),
      file("2", two),
      file("manifest.json", JSON.stringify(manifest)),
    ]),
  );
  const image = await store.get("twice:1");
  const directories = store.layerDirectories(image);
  expect(directories.map((path) => `sha256:${path.slice(-64)}`)).toEqual(ids.slice(1));
  const steps = await store.history("twice:1", null);
  expect(steps.map(({ id, createdBy, sizeBytes }) => [id, createdBy, sizeBytes])).toEqual([
    [image.id, "d", one.byteLength],
    [null, "c", two.byteLength],
    [null, "b", 0],
    [null, "a", one.byteLength],
  ]);
});

test("resolves symlinks inside the image when reading files", async () => {
  const link = (name: string, linkname: string) => ({
    header: { name, size: 0, type: "symlink" as const, linkname },
  });
  const layer = await packTar([
    file("nix/passwd", "root"),
    link("etc", "../../nix"),
    link("nix/group", "/etc/./passwd"),
    link("nix/loop", "loop"),
  ]);
  await load((await dockerArchive(["a:1"], layer)).archive);
  const image = await store.get("a:1");
  const read = async (path: string) => {
    const bytes = await store.readFile(image, path);
    return bytes && new TextDecoder().decode(bytes);
  };
  expect(await read("/etc/passwd")).toBe("root");
  expect(await read("/etc/group")).toBe("root");
  expect(await read("/etc/../../../etc/hosts")).toBeNull();
  await expect(read("/etc/loop")).rejects.toThrow("too many levels of symbolic links");
});

describe("save", () => {
  async function saved(...references: string[]): Promise<Uint8Array> {
    const parts: Uint8Array[] = [];
    for await (const part of store.save(references, null)) parts.push(part);
    return Buffer.concat(parts);
  }

  test.each([
    ["as they came, gzip and plain", async () => {}],
    [
      "made again from the unpacked layers",
      () => rm(join(root, "images", "blobs", "sha256", sum(gzipSync(saveLayer)))),
    ],
  ])("saves images with their IDs, names and layers, %s", async (_how, spoil) => {
    const made = await ociArchive("o:1", saveLayer);
    await load(made.archive);
    await store.tag("o:1", "o:2");
    await store.tag("o:1", "reg.io:5000/p:3");
    const other = await dockerArchive(["a:1"], await layerOf("other"));
    await load(other.archive);
    await spoil();
    store = await openStore();
    const archive = await saved("o", "reg.io:5000/p:3", other.id);
    expect(archive).toEqual(await saved("o", "reg.io:5000/p:3", other.id));
    await store.remove(made.id, { ...quietly, force: true });
    await store.remove(other.id, quietly);
    await expectOnly(0, 0);
    expect(await load(gzipSync(archive))).toEqual([
      "Loaded image: o:1",
      "Loaded image: o:2",
      "Loaded image: reg.io:5000/p:3",
      `Loaded image ID: ${other.id}`,
    ]);
    expect((await store.get("o:2")).id).toBe(made.id);
  });

  test("saves an image with new digests if its recreated layer archives differ", async () => {
    const made = await ociArchive("o:1", saveLayer);
    await load(made.archive);
    await rm(join(root, "images", "blobs", "sha256", sum(gzipSync(saveLayer))));
    store = await openStore();
    const other = await layerOf("other");
    tars.set(sum(saveLayer), other);
    const archive = await saved("o:1");
    await store.remove("o:1", quietly);
    expect(await load(archive)).toEqual(["Loaded image: o:1"]);
    expect((await store.get("o:1")).diffIds).toEqual([`sha256:${sum(other)}`]);
    await expectOnly(1, 1);
  });

  test("rejects a missing image before sending any data", async () => {
    await expect(saved("none")).rejects.toThrow("No such image: none:latest");
  });
});

test("prune removes unused images and reports the space freed", async () => {
  const [kept, named, used] = ["kept", "named", "used"].map((text) => layerOf(text));
  const ids: string[] = [];
  for (const layer of [kept, named, used]) {
    const made = await dockerArchive(["a:1"], (await layer) ?? new Uint8Array());
    await load(made.archive);
    ids.push(made.id);
  }
  // The last image has the name, and a container uses the first.
  store.setUsageLookup((id) =>
    id === ids[0] ? [{ containerId: "c".repeat(64), running: false }] : [],
  );
  const before = store.totalLayerBytes();
  const { removed, reclaimedBytes } = await store.prune({ danglingOnly: true, fits: () => true });
  expect(removed[0]).toEqual({ deleted: ids[1] });
  expect(reclaimedBytes).toBe(before / 3);
  await store.prune({ danglingOnly: false, fits: () => true });
  expect((await store.list()).map(({ id }) => id)).toEqual([ids[0]]);
});

describe("import, tag, remove", () => {
  test("import accepts a root filesystem and changes", async () => {
    const id = await store.importRoot(chunks(await layerOf("x")), {
      reference: "root",
      changes: ['CMD ["a"]', "ENV A=1"],
      message: "m",
      platform: "linux/arm64",
    });
    expect(await store.get("root:latest")).toMatchObject({
      id,
      architecture: "arm64",
      comment: "m",
      config: { command: ["a"], env: ["A=1"] },
    });
    const bad = { reference: "A", changes: [], message: "", platform: null };
    await expect(store.importRoot(chunks(await layerOf("x")), bad)).rejects.toThrow("lowercase");
  });

  test("a commit adds a layer, a history entry and a name, or only a history entry", async () => {
    const below = await dockerArchive(["a:1"], await layerOf("1"));
    await load(below.archive);
    const upper = await layerOf("2");
    const options = {
      parentId: below.id,
      run: { ...(await store.get("a:1")).config, command: ["x"] },
      author: "me",
      comment: "m",
      createdBy: "sh -c y",
      reference: "b",
    };
    const id = await store.commit(chunks(upper), options);
    const image = await store.get("b:latest");
    expect(image).toMatchObject({ id, author: "me", architecture: "amd64" });
    expect(image.diffIds).toEqual([below.diffId, `sha256:${sum(upper)}`]);
    expect(image.config.command).toEqual(["x"]);
    expect((await store.history("b", null))[0]).toMatchObject({
      id,
      createdBy: "sh -c y",
      comment: "m",
      sizeBytes: upper.byteLength,
    });
    const same = await store.commit(null, { ...options, parentId: id, reference: null });
    expect((await store.get(same)).diffIds).toEqual(image.diffIds);
    expect((await store.history(same, null)).map((step) => step.sizeBytes)).toEqual([
      0,
      upper.byteLength,
    ]);
    await expect(store.commit(null, { ...options, reference: "B" })).rejects.toThrow("lowercase");
  });

  test("moves a tag, removes an untagged image by ID, and requires force for several repositories", async () => {
    const one = await dockerArchive(["a:1"], await layerOf("1"));
    const two = await dockerArchive(["b:1"], await layerOf("2"));
    await load(one.archive);
    await load(two.archive);
    await store.tag("b:1", "a:1");
    expect((await store.get("a:1")).id).toBe(two.id);
    expect((await store.get(one.id)).tags).toEqual([]);
    await expect(store.remove(two.id, quietly)).rejects.toThrow(
      `conflict: unable to delete ${two.id.slice(7, 19)} (must be forced) - image is referenced in multiple repositories`,
    );
    expect(await store.remove(one.id, quietly)).toEqual([
      { deleted: one.id },
      { deleted: one.diffId },
    ]);
    expect(await store.remove("a:1", quietly)).toEqual([{ untagged: "a:1" }]);
    expect(await store.remove(two.id, { ...quietly, force: true })).toEqual([
      { untagged: "b:1" },
      { deleted: two.id },
      { deleted: two.diffId },
    ]);
    await expectOnly(0, 0);
    await expect(store.remove("b:1", quietly)).rejects.toThrow("No such image: b:1");
  });

  test("does not remove an image that a container uses", async () => {
    const made = await dockerArchive(["a:1"], await layerOf("1"));
    await load(made.archive);
    const containerId = "c".repeat(64);
    store.setUsageLookup(() => [{ containerId, running: true }]);
    const id = made.id.slice(7, 19);
    await expect(store.remove("a:1", quietly)).rejects.toThrow(
      `conflict: unable to remove repository reference "a:1" (must force) - container cccccccccccc is using its referenced image ${id}`,
    );
    await expect(store.remove(made.id, { ...quietly, force: true })).rejects.toThrow(
      `conflict: unable to delete ${id} (cannot be forced) - image is being used by running container cccccccccccc`,
    );
    store.setUsageLookup(() => [{ containerId, running: false }]);
    await expect(store.remove(made.id, quietly)).rejects.toThrow("stopped container cccccccccccc");
    expect(await store.remove("a:1", { ...quietly, force: true })).toEqual([{ untagged: "a:1" }]);
    expect((await store.get(made.id)).tags).toEqual([]);
  });
});
