import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createVolumeStore } from "../../../../engine/adapters/containers/volume-store.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import { describeVolumes } from "./inventory.ts";

test.for([
  ["a copy that an earlier release has set aside", "db-replaced-k3v9x0qa", null, true],
  ["a user's volume with such a name", "db-replaced-k3v9x0qa", undefined, false],
  ["a volume that is no longer managed", "db", null, false],
] as const)("%s", async ([, name, copyId, isKept]) => {
  const root = await mkdtemp(join(tmpdir(), "shoal-kept-"));
  onTestFinished(() => rm(root, { recursive: true }));
  await mkdir(join(root, "volumes"));
  const store = createVolumeStore(root);
  const mountpoint = store.getMountpoint(name);
  const record = { name, mountpoint, labels: {}, options: {}, containerId: null };
  await store.save({ ...record, createdAt: 1 as InstantMs, ...(copyId === null && { copyId }) });
  await writeFile(join(dirname(mountpoint), "sealed"), "");

  const { volumes } = await store.load();
  expect(volumes.map(({ isSealed }) => isSealed === true)).toEqual([!isKept]);
  expect(describeVolumes(volumes).unregistered).toMatchObject(
    isKept ? [{ name, keptFrom: { name: "db" } }] : [],
  );
});
