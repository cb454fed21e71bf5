import { expect, test } from "vitest";
import { stackLabel } from "../../../access/model/user.ts";
import { DiskFixture, toCopyId } from "../../../volumes/node/adapters/testing/disk-fixture.ts";
import type { Deletion, StackOrder } from "../../model/orders.ts";
import { DiskStackHost } from "./stack-host.ts";

const labels = { [stackLabel]: "pr" };
const [a, b] = [toCopyId("a"), toCopyId("b")];

async function open() {
  const disk = await DiskFixture.open();
  const removedScopes: string[] = [];
  const host = new DiskStackHost({
    ...disk,
    images: { list: async () => [], find: () => null },
    collectImages: async () => [],
    cacheMounts: { removeScope: async (scope) => void removedScopes.push(scope) },
  });
  const remove = (changes: Partial<Deletion> = {}, signal = new AbortController().signal) => {
    const deletion = { volumes: "marked", copyIds: [a], keptVolumes: [], ...changes } as const;
    const order: StackOrder = { lifetimeId: "life", stack: "pr", deletion };
    return host.delete(order, signal);
  };
  await disk.addVolume("pr_db", "own", { labels, lifetimeId: "life", copyId: a, isSealed: true });
  return { disk, host, remove, removedScopes };
}

test("an expired stack loses the volumes and copies that it has created, and no others", async () => {
  const { disk, remove, removedScopes } = await open();
  await disk.addVolume("pr_old", "earlier", { labels });
  await disk.addVolume("shop_db", "foreign");
  await disk.addCopy(a, "own");
  await disk.addCopy(b, "foreign");
  expect(await remove()).toEqual({
    hasFailed: false,
    outcomes: [
      { kind: "volume", name: "pr_db" },
      { kind: "volume", name: "pr_old", reason: "the stack has not created it" },
    ],
  });
  expect(await disk.read()).toEqual({ pr_old: "earlier", shop_db: "foreign", "copy b": "foreign" });
  expect(removedScopes).toEqual(["pr"]);
});

test("a volume that a container uses is reported as left over", async () => {
  const { disk, remove } = await open();
  disk.addContainer("standalone", "pr_db");
  expect(await remove()).toMatchObject({ hasFailed: false, outcomes: [{ isLeftOver: true }] });
  expect(await disk.read()).toEqual({ pr_db: "own" });
});

test("the record on the disk decides, not the one in memory", async () => {
  const { disk, remove } = await open();
  await disk.store.updateRecord({ ...disk.engine.volumes.get("pr_db"), lifetimeId: "later" });
  await remove();
  expect(await disk.read()).toEqual({ pr_db: "own" });
});

test("an order that has been withdrawn deletes nothing", async () => {
  const { disk, remove, removedScopes } = await open();
  await disk.addCopy(a, "own");
  await remove({}, AbortSignal.abort());
  expect([await disk.read(), removedScopes]).toEqual([{ pr_db: "own", "copy a": "own" }, []]);
});

test("the volumes of a stack that has become permanent no longer expire", async () => {
  const { disk, host, remove } = await open();
  await disk.addVolume("pr_other", "other", { labels, lifetimeId: "other" });
  await host.release("life");
  await remove();
  expect(await disk.read()).toEqual({ pr_db: "own", pr_other: "other" });
  expect(disk.engine.volumes.list().map((one) => one.lifetimeId)).toEqual([undefined, "other"]);
});
