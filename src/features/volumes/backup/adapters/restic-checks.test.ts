/** Checks, verifies and restores damaged repositories, and restores onto full disks. */
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { withFreeSpace } from "./free-space.ts";
import { type StoreFixture, setUpStore, signal } from "./testing/store-fixture.ts";

async function backUpRandomData({ store, request, shell }: StoreFixture, size = "100K") {
  shell(`head -c ${size} /dev/urandom >db/file`);
  return (await store.backup({ ...request, quiesce: null }, signal)).snapshot;
}

/** Overwrites some bytes of a pack. The larger one has the file's data, and the other its metadata. */
function damagePack({ shell }: StoreFixture, end: "head" | "tail" = "head"): void {
  shell(
    `printf damage | dd of=$(ls -S repo/data/*/* | ${end} -1) bs=1 seek=20 conv=notrunc status=none`,
  );
}

function mountSmallDisk({ root, shell }: StoreFixture, size: string): string {
  shell(`mkdir small; mount -t tmpfs -o size=${size} tmpfs small`);
  onTestFinished(() => void shell("umount small"));
  return join(root, "small");
}

test.runIf(hasRootAndCore)(
  "exactly one part of the rotating check finds a damaged pack",
  async () => {
    const fixture = setUpStore();
    await backUpRandomData(fixture);
    damagePack(fixture);
    const check = (number: number | null) =>
      fixture.store
        .maintain(
          { ...fixture.request, part: number === null ? null : { number, count: 2 } },
          signal,
        )
        .catch((error: Error) => error.message);
    expect(await check(null)).toBeNull();
    const problems = [await check(1), await check(2)].filter((problem) => problem !== null);
    expect(problems).toEqual([expect.stringMatching(/^the repository is damaged \(restic check/)]);
  },
);

test.runIf(hasRootAndCore)(
  "a verification tells a damaged snapshot from an intact one, and leaves nothing",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell } = fixture;
    const snapshot = await backUpRandomData(fixture);
    expect(await store.verify({ ...request, snapshot }, signal)).toBeNull();
    damagePack(fixture);
    expect(await store.verify({ ...request, snapshot }, signal)).toContain("restic restore");
    expect(shell("ls work/scratch")).toBe("");
  },
);

test.runIf(hasRootAndCore)(
  "a verification reads the snapshot's metadata from the repository, not from the cache",
  async () => {
    const fixture = setUpStore();
    const snapshot = await backUpRandomData(fixture);
    damagePack(fixture, "tail");
    expect(await fixture.store.verify({ ...fixture.request, snapshot }, signal)).not.toBeNull();
  },
);

test.runIf(hasRootAndCore)("the scratch space of a crashed daemon is removed", async () => {
  const fixture = setUpStore();
  const snapshot = await backUpRandomData(fixture);
  fixture.shell("mkdir -p work/scratch/other/sub; touch work/scratch/other/sub/file");
  await fixture.createStore().verify({ ...fixture.request, snapshot }, signal);
  expect(existsSync(join(fixture.root, "work/scratch/other"))).toBe(false);
});

test.runIf(hasRootAndCore)(
  "a verification and a restore check the free space before they write",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell, createStore } = fixture;
    const snapshot = await backUpRandomData(fixture, "3M");
    const directory = mountSmallDisk(fixture, "18m");
    await expect(store.restore({ ...request, snapshot, directory }, signal)).rejects.toThrow(
      "no space left on the node's disk: the snapshot needs 19 MiB, and 18 MiB are free",
    );
    expect(shell("ls small")).toBe("");
    const verification = createStore({ workDirectory: directory }).verify(
      { ...request, snapshot },
      signal,
    );
    await expect(verification).rejects.toThrow("the snapshot needs 259 MiB");
  },
);

test.runIf(hasRootAndCore)("a restore of unknown size fails when the disk is full", async () => {
  const fixture = setUpStore();
  const snapshot = { ...(await backUpRandomData(fixture, "20M")), diskBytes: undefined };
  const directory = join(mountSmallDisk(fixture, "17m"), "data");
  mkdirSync(directory);
  const restore = fixture.store.restore({ ...fixture.request, snapshot, directory }, signal);
  await expect(restore).rejects.toThrow("no space left");
});

test.runIf(hasRootAndCore)("work is aborted when others use up the reserve", async () => {
  const fixture = setUpStore();
  const space = { directory: mountSmallDisk(fixture, "3m"), neededBytes: 0, reserveBytes: 2 ** 21 };
  const work = (limited: AbortSignal) => {
    fixture.shell("head -c 2M /dev/zero >small/other");
    return new Promise<void>((_, reject) => limited.addEventListener("abort", reject));
  };
  await expect(withFreeSpace(space, signal, work)).rejects.toThrow("less than 2 MiB remained free");
});
