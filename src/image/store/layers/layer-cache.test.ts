import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { LayerCache } from "./layer-cache.ts";

const hex = "a".repeat(64);
const diffId = `sha256:${hex}`;
const fileCount = 200;

function writeFiles(directory: string): void {
  mkdirSync(directory);
  for (let index = 0; index < fileCount; index++) writeFileSync(join(directory, `${index}`), "");
}

/** The fake core writes to a staging directory, awaits `meanwhile`, and then publishes it. */
function setUp(meanwhile: (cache: LayerCache) => Promise<unknown> = async () => {}) {
  const root = mkdtempSync(join(tmpdir(), "shoal-layers-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const unpack = async (_archive: string, _diffId: string | null, destination: string) => {
    const staging = `${destination}.unpacking-7-0`;
    writeFiles(staging);
    await meanwhile(cache);
    renameSync(staging, destination);
    return { diffId, bytes: 1 };
  };
  const cache: LayerCache = new LayerCache(root, unpack, silentLog);
  return { root, cache, countFiles: () => readdirSync(join(root, hex)).length };
}

test("a cleanup leaves a layer that is being unpacked or verified complete", async () => {
  const { cache, countFiles } = setUp((self) => self.removeUnused((id) => id === diffId));
  await cache.ensureUnpacked(diffId, "layer.tar", null);
  expect(await cache.verifyArchive(diffId, "other.tar", `sha256:${"b".repeat(64)}`)).toBe(true);
  expect(countFiles()).toBe(fileCount);
});

test("a layer that is needed again during its removal is unpacked after it", async () => {
  const events: string[] = [];
  const { root, cache, countFiles } = setUp(async () => events.push("unpacked"));
  writeFiles(join(root, hex));
  let unpacking: Promise<unknown> | undefined;
  await cache.removeUnused(() => {
    unpacking = Promise.resolve().then(() => cache.ensureUnpacked(diffId, "layer.tar", null));
    return false;
  });
  events.push("removed");
  await unpacking;
  expect([events, countFiles()]).toEqual([["removed", "unpacked"], fileCount]);
});

test("the staging directory of an interrupted unpack is removed, even if its layer is in use", async () => {
  const { root, cache, countFiles } = setUp();
  await cache.ensureUnpacked(diffId, "layer.tar", null);
  const stale = join(root, `${hex}.unpacking-6-0`);
  writeFiles(stale);
  await cache.removeUnused((id) => id === diffId);
  expect([existsSync(stale), countFiles(), cache.bytes(diffId)]).toEqual([false, fileCount, 1]);
});
