import { expect, test } from "vitest";
import { DiskRoom } from "./disk-room.ts";

const gibibyte = 1024 ** 3;
const { signal } = new AbortController();

/** A disk of 100 GiB, of which 5 must stay free. */
function createDisk(freeGiB: number) {
  const usedGiB = new Map<string, number>();
  const room = new DiskRoom({
    readSpace: async () => ({
      freeBytes: [...usedGiB.values()].reduce((free, used) => free - used, freeGiB) * gibibyte,
      totalBytes: 100 * gibibyte,
    }),
    measure: async (directory) => (usedGiB.get(directory) ?? 0) * gibibyte,
  });
  const reserve = (directories: string, sizeGiB: number, fill = async () => "filled") =>
    room.reserve(directories.split(","), sizeGiB * gibibyte, signal, fill);
  return { room, usedGiB, reserve };
}

test("a copy must leave a share of the disk free", async () => {
  const { reserve } = createDisk(20);
  expect(await reserve("a", 15)).toBe("filled");
  await expect(reserve("a", 16)).rejects.toThrow(
    "the copy needs 16384 MiB, and 5120 MiB must remain, but only 20480 MiB are free",
  );
});

test("two copies are not admitted into the same room", async () => {
  const { reserve, usedGiB } = createDisk(20);
  let finish: (text: string) => void = () => {};
  const first = reserve("a", 10, () => new Promise((resolve) => (finish = resolve)));
  await expect(reserve("b", 10)).rejects.toThrow("other copies need 10240 MiB");
  // What the first copy has written is no longer free, and must not count twice.
  usedGiB.set("a", 8);
  expect(await reserve("b", 5)).toBe("filled");
  finish("failed");
  await first;
  usedGiB.clear();
  expect(await reserve("b", 15)).toBe("filled");
});

test("a restore is never refused, but keeps its room from other copies", async () => {
  const { room, reserve } = createDisk(20);
  await expect(room.occupy(["a"], 30 * gibibyte, () => reserve("b", 1))).rejects.toThrow(
    "no space",
  );
  expect(await reserve("b", 1)).toBe("filled");
});

test("a copy needs no room for what its base already has", async () => {
  const { reserve, usedGiB } = createDisk(52);
  usedGiB.set("base", 50);
  expect(await reserve("a,base", 50)).toBe("filled");
});
