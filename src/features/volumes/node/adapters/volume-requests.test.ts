import { expect, test } from "vitest";
import type { VolumesOptions } from "../../../../engine/volumes/volumes.ts";
import { DiskFixture, toCopyId } from "./testing/disk-fixture.ts";
import { handleVolumeRequest } from "./volume-requests.ts";

const [a, b] = [toCopyId("a"), toCopyId("b")];

function remove({ host, engine }: DiskFixture, copyId: string | null) {
  return handleVolumeRequest({ operation: "remove", name: "db", copyId }, host, engine);
}

test.for([
  ["the probed copy", a, a, true],
  ["the probed ordinary volume", null, null, true],
  ["another copy", b, a, false],
  ["a volume that has become managed", a, null, false],
  ["an ordinary volume in place of the copy", null, a, false],
] as const)("a removal finds %s", async ([, stored, probed, isRemoved]) => {
  const disk = await DiskFixture.open();
  await disk.addVolume("db", "data", { copyId: stored });
  if (isRemoved) await remove(disk, probed);
  else await expect(remove(disk, probed)).rejects.toThrow("the volume was replaced meanwhile");
  expect(await disk.read()).toEqual(isRemoved ? {} : { db: "data" });
});

test("a removal leaves a volume that is in use or sealed", async () => {
  const disk = await DiskFixture.open();
  await disk.addVolume("db", "data", { copyId: a, isSealed: true });
  await expect(remove(disk, a)).rejects.toThrow("it is being moved");
  disk.addContainer("standalone");
  await expect(remove(disk, a)).rejects.toThrow("volume is in use");
  expect(await disk.read()).toEqual({ db: "data" });
});

test("the removal of a copy that has vanished leaves a plugin's volume of the same name", async () => {
  const names = new Set(["db"]);
  const driver = {
    name: "san",
    get: async (name: string) => (names.has(name) ? { name } : null),
    scope: async () => "global",
    remove: async (name: string) => void names.delete(name),
  };
  const plugins = {
    drivers: { all: async () => [driver], find: async () => driver },
    store: { load: async () => [], remove: async () => {} },
  };
  const disk = await DiskFixture.open(plugins as unknown as VolumesOptions["plugins"]);
  expect(await remove(disk, null)).toMatchObject({ result: "none" });
  expect([...names]).toEqual(["db"]);
});
