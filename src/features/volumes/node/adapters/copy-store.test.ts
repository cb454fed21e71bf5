/** Which copies a node deletes once the managers no longer assign them. */
import { expect, test } from "vitest";
import type { TargetAssignment } from "../../../../wire/volumes.ts";
import { copyRetentionMs } from "./copy-store.ts";
import { DiskFixture, toCopyId } from "./testing/disk-fixture.ts";

const [a, b, c] = [toCopyId("a"), toCopyId("b"), toCopyId("c")];

test("an incomplete copy goes at once, and a complete one a day after its last assignment", async () => {
  const disk = await DiskFixture.open();
  await disk.addCopy(a, "complete");
  await disk.addCopy(b, "partial", false);
  await disk.host.cleanUp(() => true);
  await disk.clock.advance(copyRetentionMs);
  expect(await disk.read()).toEqual({ "copy a": "complete", "copy b": "partial" });

  await disk.host.cleanUp(() => false);
  await disk.clock.advance(copyRetentionMs - 1);
  await disk.host.cleanUp(() => false);
  expect(await disk.read()).toEqual({ "copy a": "complete" });
  await disk.clock.advance(1);
  await disk.host.cleanUp(() => false);
  expect(await disk.read()).toEqual({});
});

test("a copy that is assigned again gets another day when that assignment ends", async () => {
  const disk = await DiskFixture.open();
  await disk.addCopy(a, "complete");
  await disk.host.cleanUp(() => false);
  await disk.host.cleanUp(() => true);
  await disk.clock.advance(copyRetentionMs);
  await disk.host.cleanUp(() => false);
  expect(await disk.read()).toEqual({ "copy a": "complete" });
  await disk.clock.advance(copyRetentionMs);
  await disk.host.cleanUp(() => false);
  expect(await disk.read()).toEqual({});
});

test("a volume without an assignment keeps its data, and becomes an ordinary one", async () => {
  const disk = await DiskFixture.open();
  await disk.addVolume("assigned", "one", { copyId: a, isSealed: true });
  await disk.addVolume("released", "two", { copyId: b, isSealed: true });
  await disk.host.cleanUp((copyId) => copyId === a);
  expect(await disk.read()).toEqual({ assigned: "one", released: "two" });
  expect(disk.engine.volumes.list().map(({ copyId, isSealed }) => [copyId, isSealed])).toEqual([
    [a, true],
    [null, undefined],
  ]);
});

test.for([
  ["takes a complete copy", true, "", { "copy b": "base" }],
  ["leaves an incomplete copy", false, "", { "copy a": "base", "copy b": "" }],
  ["keeps what it has received", true, "new", { "copy a": "base", "copy b": "new" }],
] as const)("a volume that moves back %s", async ([, isComplete, received, texts]) => {
  const disk = await DiskFixture.open();
  await disk.addCopy(a, "base", isComplete);
  await disk.addCopy(b, received, false);
  await disk.copies.reuse(a, b);
  expect([await disk.read(), await disk.copies.isComplete(b)]).toEqual([texts, false]);
});

test("only a complete copy can be promoted, and an update makes it incomplete", async () => {
  const disk = await DiskFixture.open();
  const job = { kind: "promote", name: "db", copyId: c } as TargetAssignment;
  const promote = () => disk.host.receive(job, () => {}, new AbortController().signal);
  await disk.addCopy(c, "standby");
  await promote();
  await disk.copies.open(c);
  await expect(promote()).rejects.toThrow("the standby copy has vanished");
});
