import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { CachedStep } from "../../backend/builds.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { BuildCache } from "./cache.ts";
import { listBuildCache, pruneBuilds } from "./prune.ts";
import { CacheMounts } from "./steps/run-mounts.ts";

test("a prune removes the cache mounts that match, but none that a build is using", async () => {
  const root = await mkdtemp(join(tmpdir(), "shoal-prune-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const clock = new FakeClock();
  const mounts = new CacheMounts(join(root, "mounts"), clock);
  const cache = new BuildCache(join(root, "cache.json"), clock);
  const images = {
    list: async () => [],
    prune: async () => ({ reclaimedBytes: 0 }),
  } as unknown as ImageStore;
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const open = (id: string) =>
    mounts.open(
      { id, target: "", sharing: "shared", mode: 0o700, ...owner },
      new AbortController().signal,
    );
  const [old, busy] = [await open("old"), await open("busy")];
  await writeFile(join(old.path, "file"), "12345");
  old.release();
  (await open("old")).release();
  await clock.advance(60_000);
  const recent = await open("recent");
  recent.release();
  const fits = ({ lastUsedAtMs }: CachedStep) => lastUsedAtMs < clock.now() - 1_000;
  expect(await pruneBuilds(images, cache, mounts, { all: false, fits })).toEqual({
    removed: [basename(old.path)],
    reclaimedBytes: 5,
  });
  busy.release();
  expect((await listBuildCache(images, cache, mounts)).map(({ id }) => id).sort()).toEqual(
    [busy, recent].map(({ path }) => basename(path)).sort(),
  );
});
