/** Verifies the links between stored images, and which images outlast the build that made them. */
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { silentLog } from "../../lib/log.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { computeDigest } from "./content/content-store.ts";
import type { ImageRecord } from "./records.ts";
import { openImageStore } from "./store.ts";

const names = ["a", "b", "c", "d"];
let dataRoot: string;
let store: ImageStore;

beforeEach(async () => {
  dataRoot = await mkdtemp(join(tmpdir(), "shoal-catalog-"));
  store = await openStore();
  for (const reference of names) {
    const options = { reference, changes: [], message: "", platform: null };
    await store.importRoot(Readable.from([Buffer.from(reference)]), options);
  }
});
afterEach(async () => {
  await rm(dataRoot, { recursive: true });
});

function openStore(): Promise<ImageStore> {
  return openImageStore({
    dataRoot,
    async unpack(archive, _diffId, destination) {
      await mkdir(destination, { recursive: true });
      return { diffId: computeDigest(await readFile(archive)), bytes: 1 };
    },
    pack: () => Promise.reject(new Error("every layer has a blob")),
    clock: new FakeClock(),
    log: silentLog,
    machine: "x86_64",
  });
}

const recordPath = (id: string) => join(dataRoot, "images", "records", `${id.slice(7)}.json`);
const readRecord = async (id: string) => (await readChecked(recordPath(id))) as ImageRecord;

/** Returns the links between the images, such as "a>b" if b is the parent of a. */
async function listLinks(parentOf: (name: string) => Promise<string | null | undefined>) {
  const links: string[] = [];
  for (const name of names) {
    const parent = await parentOf(name);
    if (parent) links.push(`${name}>${store.find(parent)?.tags[0]?.[0] ?? "missing"}`);
  }
  return links.join(" ");
}
const shownLinks = () => listLinks(async (name) => (await store.get(name)).parentId);
const storedLinks = () =>
  listLinks(async (name) => (await readRecord((await store.get(name)).id)).parent);
const parseLinks = (links: string) =>
  links.split(" ").map((link) => link.split(">") as [string, string]);
const idOf = (name: string) => store.find(name)?.id ?? `sha256:${"0".repeat(64)}`;

test.each([
  ["a>a", ""],
  ["a>b a>a", "a>b"],
  ["a>b b>a", "a>b"],
  ["a>b b>c c>d c>a", "a>b b>c c>d"],
  ["a>missing", ""],
  ["a>b a>c", "a>c"],
])(
  "a parent is never the image itself or its descendant: storing %j gives %j",
  async (links, wanted) => {
    const workspace = await store.createWorkspace();
    for (const [child, parent] of parseLinks(links)) {
      const image = await store.get(child);
      const options = { parentId: idOf(parent), isTemporary: false };
      expect(await workspace.createImage(image, options)).toBe(image.id);
    }
    await workspace.release();
    expect(await shownLinks()).toBe(wanted);
    expect(await storedLinks()).toBe(wanted);
  },
);

test.each([
  ["a>a", ""],
  ["a>a b>a c>b", "b>a c>b"],
  ["a>b b>c c>a d>a", "d>a"],
  ["a>missing b>a", "b>a"],
  ["a>b b>c c>d", "a>b b>c c>d"],
])("the links are repaired when the store opens: %j becomes %j", async (links, wanted) => {
  for (const [child, parent] of parseLinks(links)) {
    const record = await readRecord(idOf(child));
    await writeChecked(recordPath(record.id), { ...record, parent: idOf(parent) });
  }
  store = await openStore();
  expect(await shownLinks()).toBe(wanted);
  expect(await storedLinks()).toBe(wanted);
  for (const id of names.map(idOf)) {
    expect(await store.history(id, null)).toMatchObject([{ id }]);
  }
  for (const name of names) await store.remove(name, { force: false, prune: true });
  expect(await store.list()).toEqual([]);
});

test.each(["keepImage", "createImage"] as const)(
  "the temporary image of one build stays if another build keeps it with %s",
  async (method) => {
    const config = { ...(await store.get("a")), comment: "built" };
    const [first, second] = [await store.createWorkspace(), await store.createWorkspace()];
    const temporary = { parentId: null, isTemporary: true };
    const kept = await first.createImage(config, temporary);
    const dropped = await first.createImage({ ...config, comment: "other" }, temporary);
    if (method === "keepImage") await second.keepImage(kept);
    else await second.createImage(config, { parentId: null, isTemporary: false });
    await second.release();
    await first.release();
    expect(store.find(kept)?.id).toBe(kept);
    expect(store.find(dropped)).toBeNull();
  },
);
