import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { createVolumeStore } from "../adapters/containers/volume-store.ts";
import { VolumeProtection } from "./protection.ts";

test.for([
  ["a managed volume with data", "copy", "file", true],
  ["one that its node has released", null, "file", true],
  ["an empty one", "copy", "nothing", false],
  ["one that only links to its data", "copy", "link", false],
] as const)(
  "the removal of %s needs force only if it deletes data",
  async ([, copyId, content, needsForce]) => {
    const root = await mkdtemp(join(tmpdir(), "shoal-protection-"));
    onTestFinished(() => rm(root, { recursive: true }));
    const store = createVolumeStore(root);
    const mountpoint = store.getMountpoint("db");
    await mkdir(join(root, "volumes", "db"), { recursive: true });
    await (content === "link" ? symlink(root, mountpoint) : mkdir(mountpoint));
    if (content === "file") await writeFile(join(mountpoint, "rows"), "one");
    const spec = { name: "db", labels: { "shoal.volume": "pinned" }, options: {} };
    const volume = { ...spec, mountpoint, copyId, createdAt: 0 as InstantMs, containerId: null };
    const refusal = new VolumeProtection().refuseRemoval(volume, () => store.hasOwnData(volume));
    if (needsForce) await expect(refusal).rejects.toThrow('"docker volume rm --force db"');
    else await expect(refusal).resolves.toBeUndefined();
  },
);
