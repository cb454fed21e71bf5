/** Verifies which revisions give up their images on a node that is short of space, and what follows. */
import { expect, test } from "vitest";
import { ReleaseFixture } from "../../features/stacks/backend/testing/release-fixture.ts";
import { defineStack, noOptions } from "../../features/stacks/backend/testing/stack-fixture.ts";
import { giveUpImages, listOldImages } from "../../features/stacks/control/old-revisions.ts";
import { findImageNeeds } from "../../image/collection/image-needs.ts";
import { silentLog } from "../../lib/log.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { listUsedImages } from "../../manager/control/used-images.ts";
import { featureLevels } from "../../model/feature-level.ts";
import type { StoredImage } from "../../specs/image/collectable-images.ts";
import { GarbageCollector } from "./collector.ts";
import { measureOldRevisions, oldRevisionGarbage } from "./old-revision-garbage.ts";
import { type AskAboutOld, serveOldImages } from "./old-revisions.ts";

const megabyte = 1_000_000;
const toFile = (version: number | string) => `services: {web: {image: "app:${version}"}}`;

/** A disk of 1000 MB, which is low below 150 MB until 200 MB are free. Each image takes 30 MB. */
async function setUp(versions: readonly number[] = [1, 2, 3, 4, 5]) {
  const fixture = new ReleaseFixture();
  const { store, proposer, clock } = fixture.cluster;
  const images = new Map<string, StoredImage>();
  const node = { freeBytes: 500 * megabyte, lacksInodes: false };
  const put = (name: string, changes: Partial<StoredImage> = {}) =>
    images.set(name, {
      id: name,
      name,
      keys: [name],
      origin: "fetched",
      hasTag: false,
      parentId: null,
      isBusy: false,
      usedAt: clock.now(),
      parts: new Map([[name, 30 * megabyte]]),
      ...changes,
    } as StoredImage);
  for (const version of versions) {
    put(`app:${version}`);
    await fixture.deploy(toFile(version));
  }
  const raft = { linearize: async () => {}, propose: proposer.propose.bind(proposer) };
  const askAboutOld: AskAboutOld = async (request) =>
    (await serveOldImages({ raft, store }, request, "n1", clock)).old;
  const remove = async (id: string) => {
    node.freeBytes += 30 * megabyte;
    return images.delete(id);
  };
  const source = oldRevisionGarbage({
    images: {
      beginRound: () => ({ images: [...images.values()], remove, end: () => {} }),
      noteUse: () => {},
      save: async () => {},
    },
    isManager: () => true,
    askForNeeds: async (keys) => runToCompletion(findImageNeeds(store, new Set(keys), null)),
    askAboutOld,
    lacksInodes: async () => node.lacksInodes,
  });
  const collector = new GarbageCollector({
    sources: [source],
    readSpace: async () => ({ sizeBytes: 1000 * megabyte, availableBytes: node.freeBytes }),
    largestDiskUse: async () => null,
    isEnabled: true,
    clock,
    log: silentLog,
  });
  return {
    fixture,
    node,
    images,
    put,
    collector,
    askAboutOld,
    stacks: fixture.backend.stacks,
    async runShort(freeMegabytes: number) {
      node.freeBytes = freeMegabytes * megabyte;
      await collector.check();
      return [...images.keys()].map((name) => name.slice("app:".length)).join(" ");
    },
  };
}

test.each([
  [150, "1 2 3 4 5"],
  [149, "3 4 5"],
  [0, "4 5"],
])("with %d MB free, the images %s remain, and only they are needed", async (free, remaining) => {
  const { fixture, images, runShort } = await setUp();
  expect(await runShort(free)).toBe(remaining);
  const used = runToCompletion(listUsedImages(fixture.cluster.store.view()));
  expect([...used].sort()).toEqual([...images.keys()]);
});

test("the history shows the loss, and a rollback to such a revision changes nothing", async () => {
  const { fixture, stacks, runShort } = await setUp();
  const before = [await stacks.history("st"), await stacks.serviceHistory("st_web")];
  await runShort(149);
  const loss = { HasNoImages: true, Details: "images removed to free disk space on node n1" };
  expect([await stacks.history("st"), await stacks.serviceHistory("st_web")]).toEqual(
    before.map((rows) => rows.map((row) => (row.Revision <= 2 ? { ...row, ...loss } : row))),
  );
  const { index } = fixture.cluster.store.view();
  const cause = "to revision 2: its images were removed because node n1 was short of disk space";
  await expect(stacks.rollBack("st", 2, noOptions)).rejects.toThrow(`stack st ${cause}`);
  await expect(stacks.rollBackService("st_web", 2)).rejects.toThrow(`service st_web ${cause}`);
  expect(fixture.cluster.store.view().index).toBe(index);
  await stacks.rollBack("st", 3, noOptions);
  expect(fixture.service("st_web").spec.task.container.image).toBe("app:3");
});

test.each([
  ["deployAtomically", "2 3"],
  ["deploy", "2 3 crash6"],
] as const)("failed deployments do not push the previous revision out: %s", async (verb, kept) => {
  const { fixture, stacks, put, runShort } = await setUp([1, 2, 3]);
  for (const version of ["crash4", "crash5", "crash6"]) {
    put(`app:${version}`);
    await fixture[verb](toFile(version));
  }
  expect(await runShort(0)).toBe(kept);
  await fixture.deploy(toFile(3));
  await runShort(0);
  await stacks.rollBack("st", null, noOptions);
  expect(fixture.service("st_web").spec.task.container.image).toBe("app:2");
});

test("a deployment in progress keeps what an abort restores, and the revision before that", async () => {
  const { fixture, put, runShort } = await setUp([1, 2, 3]);
  put("app:4");
  await fixture.begin(toFile(4));
  expect(await runShort(0)).toBe("2 3 4");
});

test("giving up images does not make a later rollback remove a service that a user has added", async () => {
  const { fixture, stacks, images, runShort } = await setUp([1, 2]);
  const { spec } = fixture.service("st_web");
  await fixture.backend.services.create({
    ...spec,
    name: "st_own",
    task: { ...spec.task, container: { ...spec.task.container, image: "own" } },
  });
  for (const version of [3, 4]) await fixture.deploy(toFile(version));
  images.delete("app:1");
  expect(await runShort(0)).toBe("");
  await stacks.rollBack("st", 1, noOptions);
  expect(fixture.service("st_own").spec.name).toBe("st_own");
});

test("an image stays if it is a user's or in use, or if its removal would free nothing", async () => {
  const { put, runShort, stacks } = await setUp([1, 2, 3, 4, 5, 6]);
  put("app:1", { origin: "deployed", hasTag: true });
  put("app:2", { isBusy: true });
  put("app:3", { parts: new Map([["app:6", 30 * megabyte]]) });
  put("app:4", { hasFinishedTasks: true });
  expect(await runShort(0)).toBe("1 2 3 5 6");
  const lost = (await stacks.history("st")).filter(({ HasNoImages }) => HasNoImages);
  expect(lost.map(({ Revision }) => Revision)).toEqual([4]);
});

test("nothing is given up in vain, for a second copy, or by a prune", async () => {
  const { node, images, put, collector, runShort } = await setUp();
  await collector.prune(false);
  node.freeBytes = 200 * megabyte;
  await collector.makeRoom(230 * megabyte);
  for (const copy of ["current", "earlier"] as const)
    await collector.makeRoom(150 * megabyte, copy);
  expect(images.size).toBe(5);
  await collector.makeRoom(150 * megabyte);
  expect(images.size).toBe(4);
  for (const name of ["app:2", "app:3"]) put(name, { parts: new Map([[name, megabyte]]) });
  expect(await runShort(0)).toBe("2 3 4 5");
  put("app:2", { parts: new Map([[`sha256:${"a".repeat(64)}`, 30 * megabyte]]) });
  node.lacksInodes = true;
  expect(await runShort(0)).toBe("2 3 4 5");
});

test("nothing is given up while a manager runs an earlier release", async () => {
  const { fixture, runShort } = await setUp();
  fixture.setManagerLevel(featureLevels.projects);
  expect(await runShort(0)).toBe("1 2 3 4 5");
});

test("a revision keeps its images if a deployment has begun since the decision", async () => {
  const { fixture, stacks } = await setUp();
  const { store, proposer, clock } = fixture.cluster;
  const { revisions = [] } =
    runToCompletion(listOldImages(store.view(), clock.now())).get("app:1") ?? {};
  const groups = revisions.map((revision) => giveUpImages(store.view(), revision, "n1"));
  await stacks.deploy(defineStack(toFile(1)), noOptions);
  const { results } = await proposer.propose(groups);
  expect(results.map(({ ok }) => ok)).toEqual([false, false]);
});

test("the space of old revisions leaves out what other images share", async () => {
  const { images, put, askAboutOld } = await setUp();
  put("app:3", { parts: new Map([["app:5", 30 * megabyte]]) });
  expect(await measureOldRevisions([...images.values()], askAboutOld)).toEqual([
    { name: "st", bytes: 60 * megabyte },
  ]);
});
