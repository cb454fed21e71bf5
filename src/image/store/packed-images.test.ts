/** Verifies the images that a node holds only as blobs, and that a removal frees their space. */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { gunzipSync, gzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, test } from "vitest";
import { tarEnd, tarFile } from "../../io/tar/tar-entry.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import { diskThresholds } from "../../model/disk-level.ts";
import { NoRoom } from "../../model/disk-reserve.ts";
import type { ImageStore, ImageUse, PullOptions } from "../../specs/image/image-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { computeDigest } from "./content/content-store.ts";
import { PeerBlobs } from "./content/peer-blobs.ts";
import { openImageStore } from "./store.ts";

let dataRoot: string;
let store: ImageStore;
let clock: FakeClock;

beforeEach(async () => {
  dataRoot = await mkdtemp(join(tmpdir(), "shoal-packed-"));
  clock = new FakeClock();
  store = await openStore();
});
afterEach(async () => {
  await store.collection.save();
  await rm(dataRoot, { recursive: true });
});

/** Each layer has the one file `file`, with five bytes. */
function openStore(): Promise<ImageStore> {
  return openImageStore({
    dataRoot,
    async unpack(archive, diffId, destination) {
      const bytes = await readFile(archive);
      const tar = bytes[0] === 0x1f ? gunzipSync(bytes) : bytes;
      if (computeDigest(tar) !== diffId) throw failure("invalid", "the layer is damaged");
      await mkdir(destination);
      await writeFile(join(destination, "file"), tar.subarray(512, 517));
      return { diffId, bytes: tar.byteLength, fileBytes: 5 };
    },
    pack: async (layer) =>
      Readable.from([await toTar(await readFile(join(layer, "file"), "utf8"))]),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
}

async function toTar(content: string): Promise<Buffer> {
  const file = await buffer(tarFile("file", content.length, [Buffer.from(content)], 0));
  return Buffer.concat([file, tarEnd(), Buffer.alloc(8_192)]);
}

/** Pulls an image as a copy, unless `options` say otherwise. `encode` makes the blob of its layer. */
async function pull(
  content: string,
  options: Partial<PullOptions> = {},
  encode: (tar: Buffer) => Buffer = (tar) => tar,
) {
  const blobs = new Map<string, Uint8Array>();
  const add = (mediaType: string, bytes: Buffer) => {
    blobs.set(computeDigest(bytes), bytes);
    return { mediaType, digest: computeDigest(bytes), size: bytes.byteLength };
  };
  const toJson = (value: object) => Buffer.from(JSON.stringify(value));
  const tar = await toTar(content);
  const layer = add("application/vnd.oci.image.layer.v1.tar", encode(tar));
  const rootfs = { type: "layers", diff_ids: [computeDigest(tar)] };
  const settings = { os: "linux", architecture: "amd64", rootfs };
  const config = add("application/vnd.oci.image.config.v1+json", toJson(settings));
  const bytes = toJson({ schemaVersion: 2, config, layers: [layer] });
  const descriptor = add("application/vnd.oci.image.manifest.v1+json", bytes);
  const source: BlobSource = {
    manifest: async () => ({ descriptor, bytes }),
    blob: async ({ digest }) => Readable.from([blobs.get(digest)]),
  };
  const { signal } = new AbortController();
  const all = { platform: null, signal, isForTask: true, isCopy: true, ...options };
  const name = options.isOwn ? `app@${descriptor.digest}` : `app:${content}`;
  for await (const _line of store.pull(name, source, all));
  return { ...(await store.get(config.digest)), blobs: [descriptor.digest, layer.digest] };
}

const listLayers = () => readdir(join(dataRoot, "layers/sha256"));
const listBlobs = () => readdir(join(dataRoot, "images/blobs/sha256"));

test.each([
  ["plain", (tar: Buffer) => tar],
  ["compressed", (tar: Buffer) => gzipSync(tar)],
])("a copy with a %s layer is unpacked only when it is used", async (_, encode) => {
  const image = await pull("first", {}, encode);
  store = await openStore();
  expect((await store.get(image.id)).sizeBytes).toBe(5);
  await buffer(store.save([image.id], null));
  (await store.contents(image.id)).release();
  const settings = { run: image.config, author: "", comment: "", createdBy: "", reference: null };
  await store.commit(null, { ...settings, parentId: image.id });
  expect(await listLayers()).toEqual([]);
  expect(String(await store.readFile(image, "/file"))).toBe("first");
  expect(await listLayers()).toHaveLength(1);
});

test("a build unpacks its base image, and keeps it unpacked", async () => {
  const workspace = await store.createWorkspace();
  await workspace.useImage((await pull("first")).id);
  expect([(await listLayers()).length, store.collection.listIdleLayers()]).toEqual([1, []]);
  await workspace.release();
  expect(store.collection.listIdleLayers()).toHaveLength(1);
});

test("a copy whose blob has other content is refused", async () => {
  const other = await toTar("other");
  await expect(pull("first", {}, () => other)).rejects.toThrow("the layer is damaged");
  expect(await store.list()).toEqual([]);
});

test("a copy is refused in the reserve and leaves nothing, but a task gets its image", async () => {
  const sizeBytes = 1e9;
  const requests: number[] = [];
  store.collection.onRoomNeeded(async (bytes) => {
    requests.push(bytes);
    return { sizeBytes, availableBytes: diskThresholds(sizeBytes).fullUntil + 10_000 };
  });
  await expect(pull("first")).rejects.toThrow(NoRoom);
  expect(await listBlobs()).toEqual([]);
  await pull("first", { isCopy: false });
  expect(requests).toEqual([10_240, 20_480]);
});

/** Makes an image as a build on the swarm does: its layer exists only unpacked. */
async function build(content: string): Promise<string> {
  const { id } = await pull(content, { isCopy: false });
  await rm(store.blobs.path(computeDigest(await toTar(content))));
  store = await openStore();
  return id;
}

test("the copy for an earlier revision waits for room, and then takes no more space than before", async () => {
  const id = await build("first");
  const sizeBytes = 1e9;
  let availableBytes = diskThresholds(sizeBytes).lowUntil + 10_000;
  store.collection.onRoomNeeded(async () => ({ sizeBytes, availableBytes }));
  const archive = () => store.contents(id, () => {}, "earlier");
  await expect(archive()).rejects.toThrow("with a low disk");
  expect(await listLayers()).toHaveLength(1);
  availableBytes += 10_000;
  (await archive()).release();
  expect(await listLayers()).toEqual([]);
  expect(String(await store.readFile(await store.get(id), "/file"))).toBe("first");
});

test("only layers that no running container and no user needs are packed again", async () => {
  const images = [];
  for (const name of ["unuse", "ended", "runni"]) images.push(await pull(name, { isCopy: false }));
  await pull("users", { isCopy: false, isForTask: false });
  const [unused, ended, running] = images;
  const uses = new Map<unknown, ImageUse>([
    [ended?.id, { containerId: "a", running: false, isFinishedTask: true }],
    [running?.id, { containerId: "b", running: true }],
  ]);
  store.setUsageLookup((id) => [uses.get(id) ?? []].flat());
  const idle = store.collection.listIdleLayers().map(({ diffId }) => diffId);
  expect(idle).toEqual([unused?.diffIds[0], ended?.diffIds[0]]);
  uses.set(unused?.id, { containerId: "c", running: false });
  const results = await Promise.all(idle.map((id) => store.collection.removeIdleLayer(id)));
  expect([results, (await listLayers()).length]).toEqual([[false, true], 3]);
  expect(String(await store.readFile(await store.get("app:ended"), "/file"))).toBe("ended");
});

test("removing an image that another node has just fetched frees its space at once", async () => {
  const peers = new PeerBlobs(store, clock);
  const { id } = await pull("first", { isCopy: false });
  const served = await peers.openLocally(id);
  expect(store.collection.listIdleLayers()).toHaveLength(1);
  await store.remove(id, { force: true, prune: true });
  expect([await listLayers(), await listBlobs()]).toEqual([[], []]);
  await pull("first", {}, (tar) => gzipSync(tar));
  expect((await peers.openLocally(id))?.digest).not.toBe(served?.digest);
});

test.each([
  ["in the swarm", true],
  ["in a registry", false],
])(
  "a digest of the swarm is still served after the image arrives from another archive %s",
  async (_, isOwn) => {
    const first = await pull("first", { isOwn: true });
    const second = await pull("first", { isOwn }, (tar) => gzipSync(tar));
    store = await openStore();
    expect([...first.blobs, ...second.blobs].filter((digest) => !store.holds(digest))).toEqual([]);
    await store.remove(first.id, { force: true, prune: true });
    expect(await listBlobs()).toEqual([]);
  },
);

test("a finished task keeps its image from an ordinary removal, but not from a forced one", async () => {
  const { id } = await pull("first", { isCopy: false });
  store.setUsageLookup(() => [{ containerId: "a", running: false, isFinishedTask: true }]);
  await expect(store.remove(id, { force: false, prune: true })).rejects.toThrow("must be forced");
  await store.remove(id, { force: true, prune: true });
  expect([await listLayers(), await listBlobs()]).toEqual([[], []]);
});
