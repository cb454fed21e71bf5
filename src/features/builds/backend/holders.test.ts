import { duplexPair } from "node:stream";
import { expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { createClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { testDescription, testNode } from "../../../manager/testing/rows.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import { insertRow } from "../../../store/actions.ts";
import { Channel } from "../channel.ts";
import type { NodeReply, NodeRequest } from "../model/messages.ts";
import { findImages, holdImage, type Nodes } from "./holders.ts";
import { checkBases, recordLatest } from "./own-bases.ts";

const { signal } = new AbortController();
const image = { name: "shop_web", imageId: "sha256:new", keys: ["key"], holders: ["w1"] };
const held = { type: "held" } as const;
const full = { type: "failed", code: "unavailable", message: "the disk is full" } as const;

/** Each node gives its reply to every request. One without a reply is unreachable. */
function createNodes(replies: Readonly<Record<string, NodeReply | null>>) {
  const { proposer, store, clock } = createClusterFixture([]);
  for (const id of Object.keys(replies)) {
    const manager = id.startsWith("m") ? { raftId: id, address: id } : null;
    const row = testNode(id, {
      manager,
      description: testDescription({ hostname: id, featureLevel: currentLevel }),
    });
    proposer.commit([insertRow("nodes", row)]);
  }
  const asked: string[] = [];
  const nodes: Nodes = {
    ownId: "m1",
    view: () => store.view(),
    async connect({ id }) {
      asked.push(id);
      const reply = replies[id];
      if (!reply) throw failure("unavailable", "no answer");
      const [near, far] = duplexPair();
      await new Channel<NodeRequest, NodeReply>(far, far, "the manager", clock).send(reply);
      return new Channel(near, near, id, clock);
    },
  };
  return { nodes, asked };
}

test("a lookup takes the newest image, and does without an unreachable manager", async () => {
  const found = (id: string, createdAt: number) =>
    ({ type: "found", images: [{ id, createdAt }, null] }) as const;
  const { nodes } = createNodes({ m1: found("old", 1), m2: null, m3: found("new", 2) });
  expect(await findImages(nodes, ["a", "b"], signal)).toEqual([
    { imageId: "new", holders: ["m3"] },
    null,
  ]);
});

test("a worker's copy counts only if it is the image that the manager has", async () => {
  const found = (id: string, createdAt: number) =>
    ({ type: "found", images: [{ id, createdAt }] }) as const;
  const { nodes } = createNodes({
    m1: found("own", 1),
    w1: found("other", 2),
    w2: found("own", 1),
  });
  expect(await findImages(nodes, ["a"], signal)).toEqual([
    { imageId: "own", holders: ["m1", "w2"] },
  ]);
});

test("another manager takes the place of one that cannot hold the image", async () => {
  const { nodes, asked } = createNodes({ m1: full, m2: held, m3: held });
  await holdImage(nodes, image, [], signal);
  expect(asked.toSorted()).toEqual(["m1", "m2", "m3"]);
});

test("an image with one copy gets a second one, and one with two is left alone", async () => {
  const { nodes, asked } = createNodes({ m1: held, m2: held, m3: held });
  await holdImage(nodes, image, ["m2", "m3"], signal);
  expect(asked).toEqual([]);
  await holdImage(nodes, image, ["m3"], signal);
  expect(asked).toEqual(["m1"]);
});

test("a single copy is a failure that names each manager's reason", async () => {
  const { nodes } = createNodes({ m1: held, m2: full, m3: null });
  await expect(holdImage(nodes, image, [], signal)).rejects.toThrow(
    "could not be stored on 2 nodes: node m2: the disk is full; node m3: no answer",
  );
});

/** The reply for the key of a source, and for those of its two base images. */
const indexed = (id: string | null, times = [5, 8]): NodeReply => ({
  type: "found",
  images: [Math.max(...times), ...times].map((keyTime) =>
    id === null ? null : { id, createdAt: 1, keyTime },
  ),
});
const toBases = (times: readonly number[]) =>
  times.map((namedAt, index) => ({ tag: `base:${index}`, key: `key${index}`, namedAt }));

test("the latest image is recorded only on the nodes that have another record", async () => {
  const { nodes, asked } = createNodes({
    m1: indexed(image.imageId),
    m2: indexed("other"),
    m3: indexed(null),
    m4: null,
    m5: indexed(image.imageId, [4, 8]),
  });
  await recordLatest(nodes, image, "key", toBases([5, 8]), signal);
  expect(asked.toSorted()).toEqual(["m1", "m2", "m2", "m3", "m4", "m5", "m5"]);
});

test.each([
  { times: [5, 8], stays: false, olderBases: [] },
  { times: [4, 8], stays: true, olderBases: ["base:0"] },
  { times: [0, 8], stays: true, olderBases: [] },
  { times: [5, 7], stays: true, olderBases: ["base:1"] },
  { times: [9, 8], stays: false, olderBases: [] },
  { times: [9, 7], stays: false, olderBases: ["base:1"] },
])("an image of bases named at 5 and 8 stays with $times: $stays", async (row) => {
  const { nodes } = createNodes({ m1: indexed("latest"), w1: indexed("latest", [10, 10]) });
  const { kept, olderBases } = await checkBases(nodes, "key", toBases(row.times), signal);
  expect(kept?.imageId).toBe(row.stays ? "latest" : undefined);
  expect(olderBases).toEqual(row.olderBases);
});
