import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { StoredImage } from "../../specs/image/collectable-images.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { GarbageCollector } from "./collector.ts";
import { imageGarbage } from "./image-garbage.ts";

const megabyte = 1_000_000;
const hourMs = 3_600_000;

/** A disk of 1000 MB with the fetched images a, b and c of 40 MB each. */
function createNode(freeMegabytes: number, isEnabled = true) {
  const clock = new FakeClock();
  const node = {
    clock,
    freeMegabytes,
    usedAt: new Map(["a", "b", "c"].map((id) => [id, clock.now()])),
    needed: [] as string[] | null,
    questions: 0,
    warnings: [] as unknown[],
    remaining: () => [...node.usedAt.keys()].join(""),
  };
  const listImages = () =>
    [...node.usedAt].map(([id, usedAt]): StoredImage => {
      const names = { id, name: id, keys: [id], hasTag: false, parentId: null };
      const parts = new Map([[id, 40 * megabyte]]);
      return { ...names, origin: "fetched", isBusy: false, usedAt, parts };
    });
  const remove = async (id: string) => {
    node.freeMegabytes += 40;
    return node.usedAt.delete(id);
  };
  const source = imageGarbage({
    images: {
      beginRound: () => ({ images: listImages(), remove, end: () => {} }),
      noteUse: (id) => void node.usedAt.set(id, clock.now()),
      save: async () => {},
    },
    isManager: () => false,
    async askForNeeds() {
      node.questions++;
      if (node.needed === null) throw failure("unavailable", "no leader");
      return node.needed.map((key) => ({ key, reference: key }));
    },
    clock,
  });
  const collector = new GarbageCollector({
    sources: [source],
    readSpace: async () => ({
      sizeBytes: 1000 * megabyte,
      availableBytes: node.freeMegabytes * megabyte,
    }),
    largestDiskUse: async () => "foreign files",
    isEnabled,
    clock,
    log: { ...silentLog, warn: (fields) => node.warnings.push(fields) },
  });
  return { node, collector };
}

test.each([
  [150, true, "abc"],
  [149, true, "c"],
  [10, true, ""],
  [10, false, "abc"],
])("with %d MB free and collection set to %s, '%s' remain", async (free, isEnabled, remaining) => {
  const { node, collector } = createNode(free, isEnabled);
  collector.start();
  await node.clock.advance(15_000);
  await collector.check();
  expect(node.remaining()).toBe(remaining);
});

test("a disk that stays low causes one warning and one round a minute", async () => {
  const { node, collector } = createNode(10);
  node.needed = ["a"];
  collector.start();
  await node.clock.advance(600_000);
  expect([node.remaining(), node.questions]).toEqual(["a", 10]);
  expect(node.warnings).toEqual([{ largestUse: "foreign files", problems: [] }]);
});

test("an image expires a week after it was last needed", async () => {
  const { node, collector } = createNode(500);
  node.needed = ["a", "b"];
  await node.clock.advance(166 * hourMs);
  collector.start();
  await node.clock.advance(hourMs);
  expect(node.remaining()).toBe("abc");
  node.needed = ["a"];
  await node.clock.advance(hourMs);
  expect(node.remaining()).toBe("ab");
});

test("a prune works while collection is off, and reports that no manager replied", async () => {
  const { node, collector } = createNode(500, false);
  node.needed = null;
  const problems = ["all images stay, because no manager replied: no leader"];
  expect(await collector.prune(false)).toEqual({ removed: [], problems });
  node.needed = ["b"];
  const predicted = await collector.prune(true);
  expect(node.remaining()).toBe("abc");
  expect(await collector.prune(false)).toEqual(predicted);
  expect(node.remaining()).toBe("b");
});
