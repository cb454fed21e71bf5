import { createHash } from "node:crypto";
import { readdirSync, writeFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { ListDigest } from "../digests.ts";
import { sourceBytesMax } from "../model/limits.ts";
import type { BuildJob, FileEntry, NodeReply } from "../model/messages.ts";
import { defineFiles, readJob } from "../model/read-messages.ts";
import { TestProject } from "../testing/project.ts";
import { FileStore } from "./file-store.ts";
import { receiveSource } from "./upload.ts";

const gibibyte = 1024 ** 3;
const hash = (content: string) => createHash("sha256").update(content).digest("hex");
const entry = (content: string): FileEntry => [content, "file", content.length, hash(content)];

function createJob(digest: string): BuildJob {
  const definition = defineFiles({ kind: "files", digest, paths: null });
  const settings = {
    usesCache: true,
    alwaysPull: false,
    cacheFrom: [],
    lostNodes: [],
    privatePaths: [],
  };
  const target = { name: "shop_files", platform: null, constraints: [] };
  return { ...settings, ...target, definition, secrets: {}, credentials: {} };
}

/** Returns the digests that the node has asked for. */
async function upload(
  { directory }: TestProject,
  entries: readonly FileEntry[],
  content: string,
  {
    sizeBytes = 100 * gibibyte,
    availableBytes = 50 * gibibyte,
    digest = new ListDigest().add(entries).finish(),
  } = {},
): Promise<readonly string[]> {
  const frames = [JSON.stringify(entries), "[]", content].map((frame) => Buffer.from(frame));
  const asked: string[] = [];
  const channel = {
    async send(message: NodeReply) {
      if (message.type === "send") asked.push(...message.digests);
    },
    receiveData: async () => frames.shift() ?? Promise.reject(new Error("no more data")),
  };
  const makeRoom = async () => ({ sizeBytes, availableBytes });
  const store = await FileStore.open(directory);
  await receiveSource({ job: createJob(digest), channel, store, readDisk: makeRoom, makeRoom });
  return asked;
}

test("only missing content is asked for, and only once", async () => {
  const store = new TestProject({});
  const copy: FileEntry = ["copy", "executable", 3, hash("one")];
  expect(await upload(store, [entry("one"), copy], "one")).toEqual([hash("one")]);
  expect(await upload(store, [entry("one"), entry("two")], "two")).toEqual([hash("two")]);
});

test("a file that has changed is not stored, and a damaged one is uploaded again", async () => {
  const store = new TestProject({});
  const retry = { retry: { with: "new-upload" } };
  await expect(upload(store, [entry("one")], "eno")).rejects.toMatchObject(retry);
  expect(readdirSync(store.directory)).toEqual([]);
  await upload(store, [entry("one")], "one");
  const read = async () => await text((await FileStore.open(store.directory)).read(entry("one")));
  expect(await read()).toBe("one");
  writeFileSync(store.path(`${hash("one")}-3`), "\0\0\0");
  await expect(read()).rejects.toMatchObject(retry);
  expect(await upload(store, [entry("one")], "one")).toEqual([hash("one")]);
});

test("a full store keeps only the files of the current source", async () => {
  const store = new TestProject({ [`${hash("old")}-${2 * gibibyte}`]: "" });
  await upload(store, [entry("one")], "one");
  expect(readdirSync(store.directory)).toEqual([`${hash("one")}-3`]);
});

test.each([
  [100, 50, 2],
  [100, 19, 1],
  [10, 9, 1],
])("a disk of %d GiB with %d GiB free keeps %d of two uploads", async (size, available, count) => {
  const store = new TestProject({ [`${hash("old")}-${gibibyte}`]: "" });
  const disk = { sizeBytes: size * gibibyte, availableBytes: available * gibibyte };
  await upload(store, [entry("one")], "one", disk);
  expect(readdirSync(store.directory)).toHaveLength(count);
});

test.each<[string, FileEntry, object]>([
  ["is malformed", ["../up", "directory", 0, ""], {}],
  ["is malformed", ["a", "file", 1, "../name"], {}],
  ["exceeds the limit", ["a", "file", sourceBytesMax + 1, hash("")], {}],
  ["does not match its digest", entry("one"), { digest: hash("other") }],
  ["above its reserve", entry("one"), { availableBytes: 3 * gibibyte }],
])("a list is refused before any file is sent: %s", async (message, one, settings) => {
  await expect(upload(new TestProject({}), [one], "", settings)).rejects.toThrow(message);
});

test("a job for files cannot bring its own Dockerfile", () => {
  const job = createJob(hash(""));
  const definition = { ...job.definition, dockerfile: { text: "FROM busybox\nRUN id" } };
  expect(readJob({ ...job, definition, cacheFrom: ["other_web"] })).toEqual(job);
  expect(() => readJob({ ...job, unknown: true })).toThrow("malformed");
});
