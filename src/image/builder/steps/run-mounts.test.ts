import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { BuildRequest } from "../../../backend/builds.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { CacheMounts, getCacheNamespace, getScopePrefix } from "./run-mounts.ts";

test("the removal of a scope leaves the cache mounts of other scopes, and those in use", async () => {
  const root = await mkdtemp(join(tmpdir(), "shoal-mounts-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const mounts = new CacheMounts(root, new FakeClock());
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const open = async (id: string, isReleased = true) => {
    const mount = { id, target: "", sharing: "shared", mode: 0o700, ...owner } as const;
    const { path, release } = await mounts.open(mount, new AbortController().signal);
    if (isReleased) release();
    return basename(path);
  };
  const inScope = (scope: string) =>
    getCacheNamespace({ args: new Map(), confinement: { scope } } as unknown as BuildRequest);
  await open(`${inScope("pr-1")}/npm`);
  await open(`${getScopePrefix("pr-1")}uploads`);
  const kept = [
    await open(`${inScope("pr-1")}/busy`, false),
    await open(`${inScope("pr-12")}/npm`),
    await open("npm"),
  ];
  await mounts.removeScope("pr-1");
  expect((await readdir(root)).sort()).toEqual(kept.sort());
});
