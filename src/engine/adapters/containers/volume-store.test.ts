/** The store deletes only the files of a volume, also when it cleans up after a crash. */
import { mkdir, mkdtemp, readdir, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { instant } from "../../../model/testing/rows.ts";
import { createVolumeStore } from "./volume-store.ts";

async function open(...files: readonly string[]) {
  const dataRoot = await realpath(await mkdtemp(join(tmpdir(), "shoal-volume-store-")));
  onTestFinished(() => rm(dataRoot, { recursive: true }));
  const root = join(dataRoot, "volumes");
  for (const file of files) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), "");
  }
  const listFiles = async () =>
    (await readdir(root, { recursive: true, withFileTypes: true }))
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => relative(root, join(parentPath, name)))
      .sort();
  const store = createVolumeStore(dataRoot);
  const fields = { labels: {}, options: {}, createdAt: instant(1), containerId: null };
  const db = { ...fields, name: "db", mountpoint: store.getMountpoint("db") };
  return { root, store, db, listFiles };
}

test.for<[string, readonly string[], readonly string[], readonly string[]]>([
  ["completes a removal", ["db/_data/a", "db/volume.removing"], [], []],
  ["leaves an operator's file", ["db/_data/a", "db/notes", "db/volume.removing"], ["db/notes"], []],
  ["completes a removal of format 2", [".removed-1/_data/a", ".removed-1/volume.json"], [], []],
  ["leaves a directory that only has such a name", [".removed-1/notes"], [".removed-1/notes"], []],
  ["adopts a volume without a record", ["db/_data/a"], ["db/_data/a"], ["db"]],
  ["does not take a file for the content", ["db/_data"], ["db/_data"], []],
])("loading %s", async ([, files, remaining, names]) => {
  const { store, listFiles } = await open(...files);
  const { volumes } = await store.load();
  expect([await listFiles(), volumes.map(({ name }) => name)]).toEqual([remaining, names]);
});

test("a volume with a record survives the marker of an earlier removal", async () => {
  const { root, store, db, listFiles } = await open("db/_data/a");
  await store.save(db);
  await writeFile(join(root, "db/volume.removing"), "");
  expect((await store.load()).volumes).toEqual([db]);
  expect(await listFiles()).toContain("db/_data/a");
});

test.for([
  ["db", "disk"],
  ["db/_data", "../disk/_data"],
] as const)("the removal of a volume leaves the target of the link %s", async ([link, target]) => {
  const { root, store, db, listFiles } = await open("disk/_data/a");
  await mkdir(dirname(join(root, link)), { recursive: true });
  await symlink(target, join(root, link));
  await store.remove(db);
  expect([await readdir(root), await listFiles()]).toEqual([["disk"], ["disk/_data/a"]]);
});

test("a subpath cannot leave its volume", async () => {
  const { store, db } = await open("db/_data/inside/a", "db/_data2/a");
  await symlink("inside", join(db.mountpoint, "in"));
  await symlink("../_data2", join(db.mountpoint, "out"));
  expect(await store.resolveSubpath(db, "in")).toBe(join(db.mountpoint, "inside"));
  await expect(store.resolveSubpath(db, "out")).rejects.toThrow("escapes the base directory");
  await expect(store.resolveSubpath(db, "missing")).rejects.toThrow("no such file");
});
