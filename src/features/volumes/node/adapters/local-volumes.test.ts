/** Whatever the managers assign, the data that a node has under a volume's name survives. */
import { rename, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { Volume } from "../../../../model/volume.ts";
import type { HolderAssignment, OldAssignment } from "../../../../wire/volumes.ts";
import { DiskFixture, toCopyId } from "./testing/disk-fixture.ts";

const [oldId, newId] = [toCopyId("a"), toCopyId("b")];
const keptName = "db-replaced-aaaaaaaa";
const nfs = { type: "nfs", device: ":/db" };
const onlyShop = { "shoal.volume.stacks": "shop" };

function holder(changes: Partial<HolderAssignment> = {}): HolderAssignment {
  const copy = { volumeId: "v", name: "db", copyId: newId };
  const job = { state: "ready", labels: {}, isSealed: false, readers: [] } as const;
  return { role: "holder", ...copy, ...job, ...changes };
}

function old(action: OldAssignment["action"]): OldAssignment {
  return { role: "old", volumeId: "v", name: "db", copyId: oldId, action };
}

async function openWith(text: string, fields: Partial<Volume> = {}): Promise<DiskFixture> {
  const disk = await DiskFixture.open();
  await disk.addVolume("db", text, fields);
  return disk;
}

/** Moves the content of `db` elsewhere and links to it, as an operator does for a second disk. */
async function linkContent({ store, dataRoot }: DiskFixture): Promise<void> {
  await rename(store.getMountpoint("db"), join(dataRoot, "elsewhere"));
  await symlink(join(dataRoot, "elsewhere"), store.getMountpoint("db"));
}

describe("a holder", () => {
  test.for<[string, Partial<HolderAssignment>, Partial<Volume>, string]>([
    ["another copy", {}, { copyId: oldId }, "is not the copy that the managers recorded"],
    ["an ordinary volume", { state: "missing" }, {}, "is not the copy"],
    ["a volume with options", { state: "adopting" }, { options: nfs }, "mount options"],
    [
      "another stack's data",
      { state: "creating", labels: onlyShop },
      { stack: "blog" },
      "another stack",
    ],
    [
      "data that would expire with it",
      { state: "creating", lifetimeId: "l" },
      {},
      "the stack expires",
    ],
    ["data without a new copy", { state: "activating" }, {}, "the new copy has vanished"],
  ])("leaves %s untouched", async ([, assignment, fields, message]) => {
    const disk = await openWith("old", fields);
    const before = await disk.store.read("db");
    await expect(disk.local.hold(holder(assignment))).rejects.toThrow(message);
    expect([await disk.read(), await disk.store.read("db")]).toEqual([{ db: "old" }, before]);
  });

  test.for(["ready", "missing", "adopting"] as const)(
    "creates no volume that is %s",
    async (state) => {
      const disk = await DiskFixture.open();
      await expect(disk.local.hold(holder({ state }))).rejects.toThrow("does not exist");
      expect(await disk.read()).toEqual({});
    },
  );

  test("does not recreate the content of its copy", async () => {
    const disk = await openWith("old", { copyId: newId });
    await rm(disk.store.getMountpoint("db"), { recursive: true });
    await expect(disk.local.hold(holder())).rejects.toThrow("_data does not exist");
    expect(await disk.local.probe("db")).toMatchObject({ result: "none" });
  });

  test.for<[string, Partial<HolderAssignment>, string, Partial<Volume>, readonly string[]]>([
    ["adopts a released copy", { state: "adopting" }, "old", { copyId: oldId }, ["old"]],
    ["takes over ordinary data", { state: "creating" }, "old", {}, ["old"]],
    [
      "takes another stack's empty volume",
      { state: "creating", labels: onlyShop },
      "",
      { stack: "blog" },
      [""],
    ],
    [
      "keeps a copy that was given up",
      { state: "creating" },
      "old",
      { copyId: oldId },
      ["", "old"],
    ],
    [
      "keeps ordinary data at a reset",
      { state: "creating", startsEmpty: true },
      "old",
      {},
      ["", "old"],
    ],
    ["drops an empty copy", { state: "creating" }, "", { copyId: oldId }, [""]],
  ])("%s", async ([, assignment, text, fields, texts]) => {
    const disk = await openWith(text, fields);
    await disk.local.hold(holder(assignment));
    const { db, ...kept } = await disk.read();
    expect([db, ...Object.values(kept)]).toEqual(texts);
    await disk.local.verify("db", newId);
  });

  test("keeps the lineage of data that it adopts, and of no other", async () => {
    const history = (lineage: string) => ({ volumeId: "v", generation: 1, lineage });
    const disk = await openWith("old", { history: history("stored") });
    const assigned = { history: history("assigned") };
    expect(await disk.local.hold(holder({ ...assigned, state: "adopting" }))).toBe("stored");
    expect(await disk.local.hold(holder(assigned))).toBe("assigned");
  });

  test("marks only a new copy for deletion with its stack", async () => {
    const disk = await openWith("old", { copyId: oldId });
    await disk.local.hold(holder({ copyId: oldId, lifetimeId: "l" }));
    await disk.addCopy(newId, "new");
    await disk.local.hold(holder({ state: "activating", lifetimeId: "l" }));
    expect((await disk.store.read("db"))?.lifetimeId).toBe("l");
    expect((await disk.store.read(keptName))?.lifetimeId).toBeUndefined();
  });

  test("rejects a name or a copy ID that is a path", async () => {
    const { local } = await DiskFixture.open();
    await expect(local.hold(holder({ name: "../db" }))).rejects.toThrow("invalid volume name");
    await expect(local.setAside({ ...old("remove"), copyId: ".." })).rejects.toThrow(
      "invalid copy ID",
    );
  });
});

describe("an activation", () => {
  const activating = holder({ state: "activating" });

  test("keeps the replaced data, and can switch back to it", async () => {
    const disk = await openWith("old", { copyId: oldId, isSealed: true });
    await disk.addCopy(newId, "new");
    await disk.local.hold(activating);
    await disk.local.hold(activating);
    expect(await disk.read()).toEqual({ db: "new", [keptName]: "old" });
    expect(await disk.store.read(keptName)).toMatchObject({ keptFrom: { name: "db" } });

    const copyId = toCopyId("c");
    await disk.local.hold(holder({ name: keptName, copyId, state: "adopting" }));
    disk.addContainer("standalone", keptName);
    await expect(disk.local.hold({ ...activating, copyId })).rejects.toThrow("uses the volume");
    disk.containers.pop();
    await disk.local.hold({ ...activating, copyId });
    expect(await disk.read()).toEqual({ db: "old", "db-replaced-bbbbbbbb": "new" });
    expect((await disk.store.read("db"))?.keptFrom).toBeUndefined();
  });

  test.for<[string, Partial<Volume>, boolean, "task" | null, string]>([
    ["an incomplete copy", {}, false, null, "the new copy has vanished"],
    ["a volume in use", {}, true, "task", "task task still uses the volume"],
    ["a volume with options", { options: nfs }, true, null, "is not the copy"],
  ])("changes nothing with %s", async ([, fields, isComplete, user, message]) => {
    const disk = await openWith("old", fields);
    await disk.addCopy(newId, "new", isComplete);
    if (user !== null) disk.addContainer(user);
    await expect(disk.local.hold(activating)).rejects.toThrow(message);
    expect(await disk.read()).toEqual({ db: "old", "copy b": "new" });
  });
});

describe("an old copy", () => {
  test.for([
    ["seal", { db: "old" }],
    ["expire", { "copy a": "old" }],
    ["rename", { [keptName]: "old" }],
    ["remove", { db: "old" }],
  ] as const)("keeps its data when it has the name, and is told to %s", async ([action, texts]) => {
    const disk = await openWith("old", { copyId: oldId });
    await disk.local.setAside(old(action));
    await disk.local.setAside(old(action));
    expect(await disk.read()).toEqual(texts);
  });

  test.for([
    ["seal", { "copy a": "old" }],
    ["expire", { "copy a": "old" }],
    ["rename", { [keptName]: "old" }],
    ["remove", {}],
  ] as const)("leaves the valid copy alone when it is told to %s", async ([action, texts]) => {
    const disk = await openWith("new", { copyId: newId });
    await disk.addCopy(oldId, "old");
    await disk.local.setAside(old(action));
    expect(await disk.read()).toEqual({ db: "new", ...texts });
    await disk.local.verify("db", newId);
  });

  test.for<[string, (disk: DiskFixture) => unknown, string]>([
    ["in use", (disk) => disk.addContainer("standalone"), "stop that container"],
    ["a link", linkContent, "is a symbolic link"],
  ])("stays in place, but is sealed, while it is %s", async ([, prepare, message]) => {
    const disk = await openWith("old", { copyId: oldId });
    await prepare(disk);
    await expect(disk.local.setAside(old("expire"))).rejects.toThrow(message);
    await expect(disk.local.verify("db", oldId)).rejects.toThrow("it is sealed");
    expect(await disk.read()).toEqual({ db: "old" });
  });
});

describe("a transfer", () => {
  test.for([
    ["live", false, "task", null],
    ["live", false, "standalone", "stop that container"],
    ["last", false, null, "has not sealed the volume"],
    ["last", true, "task", "container task still uses the volume"],
    ["last", true, null, null],
  ] as const)(
    "checks the source of a %s pass (sealed: %s, user: %s)",
    async ([pass, isSealed, user, message]) => {
      const disk = await openWith("data", { copyId: newId });
      await disk.local.hold(holder({ isSealed }));
      if (user !== null) disk.addContainer(user);
      const opened = disk.local.openForCopy(holder(), {
        mustBeSealed: pass === "last",
        willMove: true,
      });
      if (message === null) expect(await opened).toBe(disk.store.getMountpoint("db"));
      else await expect(opened).rejects.toThrow(message);
    },
  );

  test("reads no other copy than the assigned one", async () => {
    const { local } = await openWith("old", { copyId: oldId });
    const options = { mustBeSealed: false, willMove: false };
    await expect(local.openForCopy(holder(), options)).rejects.toThrow("is not the copy");
    await expect(local.verify("other", newId)).rejects.toThrow("does not exist");
  });

  test.for<[string, string, Partial<Volume>, boolean]>([
    ["an empty volume", "", {}, true],
    ["an old copy", "old", { copyId: oldId }, true],
    ["ordinary data", "old", {}, false],
    ["a volume with options", "", { options: nfs }, false],
  ])("checks whether it may displace %s", async ([, text, fields, isFree]) => {
    const checked = (await openWith(text, fields)).local.checkNameIsFree("db");
    if (isFree) await expect(checked).resolves.toBeUndefined();
    else await expect(checked).rejects.toThrow("the target node has another volume named db");
  });
});

test.for<[string, string, Partial<Volume>, string]>([
  ["no files", "", {}, "empty"],
  ["files", "old", {}, "data"],
  ["a remote file system that is not mounted", "", { options: nfs }, "data"],
])("a probe describes a volume with %s", async ([, text, fields, result]) => {
  expect(await (await openWith(text, fields)).local.probe("db")).toMatchObject({ result });
});

test("a probe does not take a link to a missing disk for an empty volume", async () => {
  const disk = await openWith("old");
  await linkContent(disk);
  await rm(join(disk.dataRoot, "elsewhere"), { recursive: true });
  expect(await disk.local.probe("db")).toMatchObject({ result: "data" });
});

test("a probe offers only the complete copies of its volume", async () => {
  const disk = await DiskFixture.open();
  await disk.addCopy(oldId, "complete");
  await disk.addCopy(newId, "partial", false);
  expect((await disk.local.probe("db")).spares).toMatchObject([{ copyId: oldId }]);
  expect((await disk.local.probe("other")).spares).toEqual([]);
});
