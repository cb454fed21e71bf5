/**
 * Tests that a tree is removed completely, without removing anything that its symlinks point to.
 */
import { mkdir, mkdtemp, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { removeRecursively } from "./remove-tree.ts";

test("handles large directories, non-UTF-8 names, symlinks and missing paths", async () => {
  const root = await mkdtemp(join(tmpdir(), "shoal-remove-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const [tree, kept] = [join(root, "tree"), join(root, "kept")];
  await mkdir(kept);
  await writeFile(join(kept, "file"), "");
  for (let at = 0; at < 10; at++) await mkdir(join(tree, `d${at}/a/b`), { recursive: true });
  for (let at = 0; at < 600; at++) await writeFile(join(tree, `d1/f${at}`), "");
  await writeFile(Buffer.from(`${tree}/\xff`, "latin1"), "");
  await symlink(kept, join(tree, "d2/link"));
  await symlink(kept, join(root, "link"));
  for (const name of ["tree", "link", "missing"]) await removeRecursively(join(root, name));
  expect(await readdir(root, { recursive: true })).toEqual(["kept", "kept/file"]);
});
