import { link, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemClock } from "../host/system-clock.ts";
import { keepSpareFiles, replaceUsingSpareFile } from "./spare-files.ts";

let root: string;
let record: string;
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), "shoal-spare-"));
  record = join(root, "images", "names.json");
  await mkdir(join(root, "images"));
  await writeFile(record, '"first"');
  (await keepSpareFiles(root, systemClock))();
});
afterEach(() => rm(root, { recursive: true }));

async function allocations(): Promise<string[]> {
  const names = await readdir(root, { recursive: true });
  const files = await Promise.all(names.map((name) => stat(join(root, name))));
  return files.map(({ ino, size }) => `${ino} ${size}`).sort();
}

test("a record is replaced any number of times with the same inodes and blocks", async () => {
  const before = await allocations();
  for (let count = 0; count < 40; count += 1) {
    const value = "x".repeat(count * 7);
    expect(await replaceUsingSpareFile(record, JSON.stringify(value))).toBe(true);
    expect(JSON.parse(await readFile(record, "utf8"))).toBe(value);
  }
  expect(await allocations()).toEqual(before);
});

test("spare files are not used for a new record or for one that does not fit", async () => {
  expect(await replaceUsingSpareFile(join(root, "images", "new.json"), "1")).toBe(false);
  expect(await replaceUsingSpareFile(record, "1".repeat(2 ** 21))).toBe(false);
  expect(await readFile(record, "utf8")).toBe('"first"');
});

test("a current record that a crash left linked as a spare file is not overwritten", async () => {
  const other = join(root, "other.json");
  await writeFile(other, '"other"');
  await rm(join(root, ".spare-files", "0"));
  await link(other, join(root, ".spare-files", "0"));
  await replaceUsingSpareFile(record, "2");
  (await keepSpareFiles(root, systemClock))();
  expect(await readFile(other, "utf8")).toBe('"other"');
});
