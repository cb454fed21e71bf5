import { mkdir, mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { makeDirectories } from "./make-directories.ts";

const root = await mkdtemp(join(tmpdir(), "shoal-make-directories-"));
afterAll(() => rm(root, { recursive: true }));

test("it creates the parents with the mode, and returns the first of them", async () => {
  expect(await makeDirectories(join(root, "a/b"), 0o700)).toBe(join(root, "a"));
  expect((await stat(join(root, "a"))).mode & 0o777).toBe(0o700);
  expect(await makeDirectories(join(root, "a/b"))).toBeUndefined();
});

test("it finishes if the disk recovers after the first attempt", async () => {
  const errors = [Object.assign(new Error("ENOENT"), { code: "ENOENT", path: join(root, "c") })];
  const first = await makeDirectories(join(root, "c/d"), 0o700, async (path, options) => {
    if (errors.length > 0) throw errors.pop();
    return await mkdir(path, options);
  });
  expect(first).toBe(join(root, "c"));
  expect((await stat(join(root, "c/d"))).isDirectory()).toBe(true);
});
