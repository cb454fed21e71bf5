/** Verifies which images the store offers to garbage collection, and that every use stops a removal. */
import { mkdir, mkdtemp, readdir, rm, stat, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { isRemovable } from "../collection/removal-plan.ts";
import { computeDigest } from "./content/content-store.ts";
import { openImageStore } from "./store.ts";

let dataRoot: string;
let store: ImageStore;
let clock: FakeClock;

beforeEach(async () => {
  dataRoot = await mkdtemp(join(tmpdir(), "shoal-collectable-"));
  clock = new FakeClock();
  store = await openStore();
});
afterEach(async () => {
  await store.collection.save();
  await rm(dataRoot, { recursive: true });
});

function openStore(): Promise<ImageStore> {
  return openImageStore({
    dataRoot,
    async unpack(archive, diffId, destination) {
      await mkdir(destination);
      return { diffId: diffId ?? "", bytes: (await stat(archive)).size };
    },
    pack: () => Promise.reject(new Error("every layer has a blob")),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
}

/** Pulls the image whose only layer is `content`, and returns its ID. */
async function pull(name: string, content: string, isForTask: boolean): Promise<string> {
  const blobs = new Map<string, Uint8Array>();
  const add = (mediaType: string, text: string) => {
    const bytes = Buffer.from(text);
    blobs.set(computeDigest(bytes), bytes);
    return { mediaType, digest: computeDigest(bytes), size: bytes.byteLength };
  };
  const layer = add("application/vnd.oci.image.layer.v1.tar", content);
  const rootfs = { type: "layers", diff_ids: [layer.digest] };
  const configText = JSON.stringify({ os: "linux", architecture: "amd64", rootfs });
  const config = add("application/vnd.oci.image.config.v1+json", configText);
  const text = JSON.stringify({ schemaVersion: 2, config, layers: [layer] });
  const descriptor = add("application/vnd.oci.image.manifest.v1+json", text);
  const source: BlobSource = {
    manifest: async () => ({ descriptor, bytes: Buffer.from(text) }),
    blob: async ({ digest }) => Readable.from([blobs.get(digest)]),
  };
  const { signal } = new AbortController();
  for await (const _line of store.pull(name, source, { platform: null, signal, isForTask }));
  return config.digest;
}

/** Lists the images that may be removed after a restart. */
async function listRemovable(): Promise<readonly string[]> {
  await store.collection.save();
  const round = (await openStore()).collection.beginRound();
  return round.images.filter(isRemovable).map(({ id }) => id);
}

test("a fetched image is removed with its names and files, and the removal is an event", async () => {
  const id = await pull("app:1", "one", true);
  const actions: string[] = [];
  store.setListener(({ action }) => actions.push(action));
  expect(await listRemovable()).toEqual([id]);
  expect(await store.collection.beginRound().remove(id)).toBe(true);
  expect(actions).toEqual(["untag", "untag", "delete"]);
  expect(await (await openStore()).list()).toEqual([]);
  for (const directory of ["layers/sha256", "images/blobs/sha256"]) {
    expect(await readdir(join(dataRoot, directory))).toEqual([]);
  }
});

const claims: readonly [string, (id: string) => Promise<unknown>][] = [
  ["pulls it", () => pull("app:1", "one", false)],
  ["pulls it by ID", (id) => pull(`app@${id}`, "one", false)],
  ["tags it", (id) => store.tag(id, "mine")],
  ["loads it", (id) => Readable.from(store.load(store.save([id], null))).toArray()],
];

test.each(claims)("a fetched image becomes the user's if the user %s", async (_, claim) => {
  const id = await pull("app:1", "one", true);
  const round = store.collection.beginRound();
  await claim(id);
  expect(await round.remove(id)).toBe(false);
  await pull("app:1", "one", true);
  expect(await listRemovable()).toEqual([]);
});

test("a user's image is removable only after it was deployed and lost its tag", async () => {
  await pull("app", "never deployed", false);
  const deployed = await pull("app", "one", false);
  store.collection.noteUse("app");
  expect(await listRemovable()).toEqual([]);
  await pull("app", "fetched under the user's tag", true);
  expect(await listRemovable()).toEqual([deployed]);
});

test.each<[string, (id: string) => unknown]>([
  ["a task", () => store.collection.noteUse("app:1")],
  ["a promise to a worker", () => store.collection.keep("app:1")],
  ["a client's lookup", () => store.collection.reserve("app:1")],
  ["a container", () => store.setUsageLookup(() => [{ containerId: "c", running: false }])],
  ["a build", async (id) => (await store.createWorkspace()).useImage(id)],
  ["a push", (id) => store.contents(id)],
])("%s keeps an image that a round has selected", async (_, use) => {
  const id = await pull("app:1", "one", true);
  const round = store.collection.beginRound();
  await use(id);
  expect(await round.remove(id)).toBe(false);
  expect(store.find("app:1")?.id).toBe(id);
});

test("a reservation ends after a minute", async () => {
  await pull("app:1", "one", true);
  store.collection.reserve("app:1");
  const isBusy = () => store.collection.beginRound().images[0]?.isBusy;
  expect(isBusy()).toBe(true);
  await clock.advance(60_000);
  expect(isBusy()).toBe(false);
});

test("only the old leftovers of pulls are removed", async () => {
  await pull("app:1", "one", true);
  const partial = (digit: string) => join(dataRoot, "images/incoming", `${digit.repeat(64)}.part`);
  for (const digit of ["1", "2"]) await writeFile(partial(digit), "half");
  const unused = await store.blobs.put(Buffer.from("unused"));
  const used = computeDigest(Buffer.from("one"));
  for (const path of [partial("1"), ...[unused, used].map(store.blobs.path)])
    await utimes(path, 0, 0);
  const removed: number[] = [];
  for await (const { digest, bytes } of store.collection.listLeftovers()) {
    if (await store.collection.removeLeftover(digest)) removed.push(bytes);
  }
  expect(removed).toEqual([4, 6]);
  expect(await readdir(join(dataRoot, "images/incoming"))).toHaveLength(1);
  expect([store.holds(unused), store.holds(used)]).toEqual([false, true]);
});
