/** Copies images between real stores, and looks them up as a task, a deployment and a collector do. */
import { mkdir, mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, expect, test } from "vitest";
import { computeDigest } from "../../../image/store/content/content-store.ts";
import { PeerBlobs } from "../../../image/store/content/peer-blobs.ts";
import { newestImage } from "../../../image/store/content/peer-images.ts";
import { openImageStore } from "../../../image/store/store.ts";
import { present } from "../../../lib/assert.ts";
import { silentLog } from "../../../lib/log.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import type { BlobSource } from "../../../specs/image/registry.ts";
import { matchKeys, toSourceTag } from "../../../specs/image/retention.ts";
import { storeCopy, surveyStore } from "./copies.ts";
import type { ImageSupply } from "./images.ts";

const { signal } = new AbortController();
const clock = createTestClock();
const opened: { readonly store: ImageStore; readonly dataRoot: string }[] = [];

afterEach(async () => {
  for (const { store, dataRoot } of opened.splice(0)) {
    await store.collection.save();
    await rm(dataRoot, { recursive: true });
  }
});

async function openStore(): Promise<ImageStore> {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-copies-"));
  const store = await openImageStore({
    dataRoot,
    async unpack(archive, diffId, destination) {
      if (destination !== null) await mkdir(destination);
      return { diffId: diffId ?? "", bytes: (await stat(archive)).size };
    },
    pack: () => Promise.reject(new Error("every layer has a blob")),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
  opened.push({ store, dataRoot });
  return store;
}

/** Gives the store an image of that year under `name`. Returns its ID and its manifest's digest. */
async function add(store: ImageStore, name: string, year: number, isOwn = true) {
  const blobs = new Map<string, Uint8Array>();
  const put = (mediaType: string, text: string) => {
    const bytes = Buffer.from(text);
    blobs.set(computeDigest(bytes), bytes);
    return { mediaType, digest: computeDigest(bytes), size: bytes.byteLength };
  };
  const layer = put("application/vnd.oci.image.layer.v1.tar", `layer of ${year}`);
  const rootfs = { type: "layers", diff_ids: [layer.digest] };
  const fields = { os: "linux", architecture: "amd64", created: `${year}-01-01T00:00:00Z`, rootfs };
  const config = put("application/vnd.oci.image.config.v1+json", JSON.stringify(fields));
  const text = JSON.stringify({ schemaVersion: 2, config, layers: [layer] });
  const descriptor = put("application/vnd.oci.image.manifest.v1+json", text);
  const source: BlobSource = {
    manifest: async () => ({ descriptor, bytes: Buffer.from(text) }),
    blob: async ({ digest }) => Readable.from([blobs.get(digest)]),
  };
  await clock.advance(1_000);
  for await (const _line of store.pull(name, source, { platform: null, signal, isOwn }));
  return { id: config.digest, manifest: descriptor.digest };
}

async function survey(store: ImageStore, reference: string) {
  return (await surveyStore(store, [reference]))[0] ?? null;
}

/** Orders `to` to copy what `from` has under the reference. */
async function copy(from: ImageStore, to: ImageStore, reference: string): Promise<void> {
  const { id, ...names } = present(await survey(from, reference), "the image");
  const findPeers = async function* (digest: string) {
    yield present(await new PeerBlobs(from, clock).openLocally(digest), "the manifest");
  };
  const supply = { images: to, findPeers } as Partial<ImageSupply> as ImageSupply;
  await storeCopy(supply, { reference, imageId: id, ...names, holders: [] }, signal);
}

const lookUp = (store: ImageStore, name: string) =>
  new PeerBlobs(store, clock).findByName(name, "");

test.each(["id", "manifest"] as const)(
  "a copy of a copy is found by its tag, and keeps a pin to its %s",
  async (kind) => {
    const [first, second, third] = await Promise.all([openStore(), openStore(), openStore()]);
    const image = await add(first, "db:15", 2020);
    const reference = `db:15@${image[kind]}`;
    const source = present(await new PeerBlobs(first, clock).openLocally(image.id), "it").source;
    const options = { platform: null, signal, isOwn: true };
    for await (const _line of first.pull(`db@${image[kind]}`, source, options));
    await copy(first, second, reference);
    await copy(second, third, reference);
    expect(third.find(reference)?.id).toBe(image.id);
    expect(third.find("db:15")).toBeNull();
    expect(await lookUp(third, "db:15")).toMatchObject({
      id: image.id,
      isOwn: true,
      pin: { digest: image[kind] },
    });
  },
);

test("a copy neither replaces a node's own tag nor hides a tag that has moved to an older image", async () => {
  const [first, second, third] = await Promise.all([openStore(), openStore(), openStore()]);
  const [newer, other] = [await add(first, "web:1", 2022), await add(third, "web:1", 2019)];
  for (const store of [second, third]) await copy(first, store, `web:1@${newer.id}`);
  expect((await lookUp(third, "web:1")).id).toBe(other.id);
  const older = await add(first, "web:1", 2021);
  const found = await Promise.all([second, first].map((store) => lookUp(store, "web:1")));
  expect(newestImage(found)?.id).toBe(older.id);
  await copy(first, second, `web:1@${older.id}`);
  expect((await lookUp(second, "web:1")).id).toBe(older.id);
});

test.each(["pinned", "bare"])("a %s tag keeps its image when its manager is lost", async (kind) => {
  const [lost, stale, empty] = await Promise.all([openStore(), openStore(), openStore()]);
  const older = await add(stale, "base:22", 2019);
  const newer = await add(lost, "base:22", 2020);
  const reference = kind === "bare" ? "base:22" : `base:22@${newer.id}`;
  const resolve = async (...stores: ImageStore[]) =>
    newestImage(await Promise.all(stores.map((store) => lookUp(store, "base:22"))))?.id;
  await copy(lost, empty, reference);
  // The copy for an earlier revision does not take the name back.
  await copy(stale, empty, `base:22@${older.id}`);
  expect(await resolve(stale, empty)).toBe(newer.id);
  await copy(lost, stale, reference);
  expect([await resolve(stale), (await survey(stale, "base:22"))?.id]).toEqual([
    newer.id,
    newer.id,
  ]);
  expect(stale.find("base:22")?.id).toBe(older.id);
  // The clock has not advanced, as on a manager whose clock is behind.
  await stale.tag(older.id, "base:22");
  expect([await resolve(stale, empty), await resolve(lost, stale)]).toEqual([older.id, older.id]);
});

test("a pull from a registry replaces a tag's copies too", async () => {
  const [first, second] = await Promise.all([openStore(), openStore()]);
  await add(first, "db:15", 2022);
  await copy(first, second, "db:15");
  const pulled = await add(first, "db:15", 2001, false);
  const found = await Promise.all([second, first].map((store) => lookUp(store, "db:15")));
  expect(newestImage(found)?.id).toBe(pulled.id);
});

test("a node that has the same tag learns its time, and gets no further tag", async () => {
  const [first, second] = await Promise.all([openStore(), openStore()]);
  for (const store of [second, first]) await add(store, "db:15", 2020);
  await copy(first, second, "db:15");
  expect(await lookUp(second, "db:15")).toEqual(await lookUp(first, "db:15"));
  expect(second.find("db:15")?.tags).toEqual(["db:15"]);
});

test("a source key never moves to an older image", async () => {
  const [first, second] = await Promise.all([openStore(), openStore()]);
  const [older, newer] = [await add(first, "web:1", 2021), await add(second, "web:2", 2022)];
  await first.collection.addSourceKeys(older.id, ["moved", "kept"], false);
  await second.collection.addSourceKeys(newer.id, ["moved"], false);
  await copy(first, second, `web@${older.id}`);
  const ids = ["moved", "kept"].map((key) => second.find(toSourceTag(key))?.id);
  expect(ids).toEqual([newer.id, older.id]);
});

test("garbage collection sees that a service needs the copy, however it names the image", async () => {
  const first = await openStore();
  const { id } = await add(first, "web:1", 2021);
  for (const reference of ["web:1", `web:1@${id}`, id, id.slice(7, 19)]) {
    const second = await openStore();
    await copy(first, second, reference);
    expect(await survey(second, reference)).toMatchObject({ id, isOwn: true });
    const keys = new Set(second.collection.list().flatMap((image) => image.keys));
    expect(matchKeys(reference, keys), reference).not.toEqual([]);
  }
});

test("a survey tells a registry's image from the swarm's own, and guesses no ID", async () => {
  const store = await openStore();
  const { id, manifest } = await add(store, "db:15", 2020, false);
  const references = ["db:15", `db:15@${manifest}`, `db:15@${id}`, id.slice(0, 9), "Invalid"];
  const found = await surveyStore(store, references);
  expect(found.map((image) => image?.isOwn)).toEqual([false, false, true, undefined, undefined]);
});
