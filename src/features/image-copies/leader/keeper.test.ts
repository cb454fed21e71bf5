import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { nextTurn } from "../../../lib/time-slices.ts";
import { listImageShortages } from "../../../manager/common/image-shortages.ts";
import { findImageHolders, findSecondWorker } from "../../../manager/control/image-holders.ts";
import { removeNode } from "../../../manager/control/nodes.ts";
import { rollBackService } from "../../../manager/control/services.ts";
import { createRowWriter } from "../../../manager/dispatcher/row-writer.ts";
import type { NodeSession, SessionContext } from "../../../manager/dispatcher/session-part.ts";
import { simulateNodeLoss } from "../../../manager/node-loss-simulation.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import type { NodeDescription } from "../../../model/node.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import { findImageTrouble } from "../../alerts/detection/image-troubles.ts";
import { describeTrouble, Findings } from "../../alerts/detection/trouble.ts";
import { ImageCopySessions } from "../control/sessions.ts";
import { warnAboutShortages } from "../control/warnings.ts";
import { ImageSwarm, toImageId } from "../testing/image-swarm.ts";

const [one, two] = [`web@${toImageId(1)}`, `web@${toImageId(2)}`];
const lowDisk = { conditions: [{ kind: "disk-low", effect: "avoid", message: "" }] } as const;

/** A pass has more promises than the clock lets settle, so the time passes in steps. */
async function settle(swarm: ImageSwarm, ms = 3_000): Promise<void> {
  for (let step = 0; step < 100; step++) {
    await swarm.fixture.clock.advance(ms / 100);
    await nextTurn();
  }
}

/** Deploys an image that only m1 has. */
async function start(...nodeIds: readonly string[]): Promise<ImageSwarm> {
  const swarm = new ImageSwarm(...nodeIds);
  swarm.put("m1", one, { keys: ["source"] });
  swarm.deploy(one, []);
  await settle(swarm);
  return swarm;
}

function describe(swarm: ImageSwarm, id: string, changed: Partial<NodeDescription>): void {
  const { description } = swarm.fixture.node(id);
  swarm.fixture.setNode(id, { description: description && { ...description, ...changed } });
}

function report(swarm: ImageSwarm, nodeId: string, message: FeatureToManager): void {
  const { store, proposer, clock } = swarm.fixture;
  const writer = createRowWriter({ store, proposer, clock, log: silentLog });
  const sessions = new ImageCopySessions({ store, writer } as SessionContext);
  sessions.receive({ nodeId } as NodeSession, message);
}

function removeFirstImage(swarm: ImageSwarm, nodeId: string): void {
  swarm.stores.get(nodeId)?.delete(one);
  report(swarm, nodeId, { kind: "images-removed", imageIds: [toImageId(1)] });
}

function listTroubles(swarm: ImageSwarm) {
  const findings = new Findings(false);
  findImageTrouble(findings, swarm.view());
  return findings.troubles;
}

function simulate(swarm: ImageSwarm, nodeId: string, isDrain = false) {
  const loss = { lostNodeIds: new Set([nodeId]), losesLeader: false, isDrain };
  const options = { ...loss, now: swarm.fixture.clock.now(), random: createTestRandom(1) };
  return runToCompletion(simulateNodeLoss(swarm.view(), options));
}

test("a single server raises nothing, and its image is copied with its keys when it grows", async () => {
  const swarm = await start("m1");
  expect([warnAboutShortages(swarm.view()), listTroubles(swarm)]).toEqual([[], []]);
  swarm.addNode("m2");
  swarm.addNode("m3");
  expect(warnAboutShortages(swarm.view())).toEqual([
    expect.stringContaining(
      "Only node m1 has these images of services, which no registry has: web@sha256:111111111111.",
    ),
  ]);
  expect(warnAboutShortages(swarm.view())[0]).toContain("is making the second copies");
  expect(simulate(swarm, "m1")).toMatchObject([
    { toNodeId: null, reason: "its image web is only on m1, and in no registry" },
  ]);
  expect(simulate(swarm, "m1", true)).toMatchObject([{ toNodeId: expect.any(String) }]);
  await settle(swarm);
  expect(swarm.listCopies()).toEqual([`copy ${one} m2`]);
  expect(swarm.stores.get("m2")?.get(one)?.keys).toEqual(["source"]);
  expect(warnAboutShortages(swarm.view())).toEqual([]);
  expect(simulate(swarm, "m1")).toMatchObject([{ toNodeId: expect.any(String), reason: "" }]);
});

test("a swarm with all copies sends no request and writes no row", async () => {
  const swarm = await start("m1", "m2", "m3");
  await settle(swarm, 60_000);
  const count = () => [swarm.requests.length, swarm.fixture.proposer.entries.length];
  const before = count();
  await settle(swarm, 24 * 3_600_000);
  expect(count()).toEqual(before);
  swarm.elect();
  await settle(swarm);
  expect(swarm.fixture.proposer.entries).toHaveLength(before[1] ?? 0);
  expect(swarm.listCopies()).toHaveLength(1);
});

test("the loss of a holder is made up for, also by a new leader", async () => {
  const swarm = await start("m1", "m2", "m3");
  swarm.fixture.offlineNodes.add("m1");
  swarm.fixture.setNode("m1", { state: "down" });
  swarm.elect();
  await settle(swarm);
  expect(swarm.view().table("imageCopies").get(one)?.nodeIds).toEqual(["m1", "m2", "m3"]);
  expect(swarm.stores.get("m3")?.get(one)?.keys).toEqual(["source"]);
});

test("a node that refuses is passed over, and if all do, the swarm says why and backs off", async () => {
  const swarm = await start("m1");
  for (const id of ["m2", "m3"]) {
    swarm.addNode(id);
    swarm.refusals.set(id, "no room");
  }
  await settle(swarm, 3_600_000);
  expect(swarm.listCopies().slice(0, 2)).toEqual([`copy ${one} m2`, `copy ${one} m3`]);
  expect(swarm.listCopies().length).toBeLessThan(40);
  expect(warnAboutShortages(swarm.view())[0]).toContain("check their disks");
  const [trouble] = listTroubles(swarm);
  expect(trouble).toMatchObject({ rule: "SwarmImageCopyMissing", graceMs: 600_000 });
  expect(trouble && describeTrouble(trouble).cause).toContain(
    "(node m2: no room; node m3: no room)",
  );
  swarm.refusals.delete("m3");
  await settle(swarm, 330_000);
  expect(swarm.listHolders(one)).toEqual(["m1", "m3"]);
  expect(listTroubles(swarm)).toEqual([]);
});

test("the image of the service goes first, and a low disk gets none of an earlier revision", async () => {
  const swarm = await start("m1");
  swarm.put("m1", two);
  swarm.deploy(two);
  await settle(swarm, 60_000);
  swarm.addNode("m2", lowDisk);
  await settle(swarm);
  expect(swarm.listCopies()).toEqual([`copy ${two} m2`]);
  expect(warnAboutShortages(swarm.view())[0]).toMatch(/earlier revisions.*m2 has too little disk/);
  expect(listTroubles(swarm)).toEqual([]);
  describe(swarm, "m2", { conditions: [] });
  await settle(swarm);
  expect(swarm.listHolders(one)).toEqual(["m1", "m2"]);
});

test("at most two images are copied at once, and a slow copy delays no record", async () => {
  const swarm = await start("m1");
  const transfer = Promise.withResolvers<void>();
  swarm.transfer = transfer.promise;
  swarm.addNode("m2");
  const three = `web@${toImageId(3)}`;
  for (const image of [two, three]) {
    swarm.put("m1", image);
    swarm.deploy(image);
    await settle(swarm, 500);
  }
  await settle(swarm);
  expect(swarm.listCopies()).toHaveLength(2);
  expect(swarm.view().table("imageCopies").get(three)?.nodeIds).toEqual(["m1"]);
  transfer.resolve();
  await settle(swarm);
  expect(swarm.listHolders(three)).toEqual(["m1", "m2"]);
});

test("an image from a registry is neither recorded nor copied", async () => {
  const swarm = new ImageSwarm("m1", "m2", "w1");
  swarm.put("m1", one, { isOwn: false });
  swarm.put("w1", two, { isOwn: false });
  for (const image of [one, two]) {
    swarm.deploy(image, ["node.hostname==w1"]);
    await settle(swarm, 60_000);
  }
  expect([swarm.listCopies(), swarm.view().table("imageCopies").size]).toEqual([[], 0]);
});

test("an image that only the worker of its task has is copied by its digest, without its keys", async () => {
  const swarm = new ImageSwarm("m1", "m2", "m3", "w1");
  swarm.put("w1", one, { keys: ["forged"], naming: "tag" });
  swarm.deploy(one, ["node.hostname==w1"]);
  await settle(swarm, 5_000);
  expect(swarm.listHolders(one)).toEqual(["m1", "m2", "w1"]);
  expect(swarm.stores.get("m1")?.get(one)).toMatchObject({ keys: [], naming: null });
});

test("a tag that only a worker has is reported, until the advised load on a manager", async () => {
  const swarm = new ImageSwarm("m1", "m2", "w1");
  swarm.put("w1", "web:1", { naming: "tag" });
  swarm.deploy("web:1", ["node.hostname==w1"]);
  await settle(swarm);
  expect(swarm.listCopies()).toEqual([]);
  expect(warnAboutShortages(swarm.view())[0]).toMatch(/Only node w1.*no manager has an image/);
  swarm.put("m1", "web:1", { naming: "tag" });
  await settle(swarm, 10_000);
  expect(swarm.stores.get("m2")?.get("web:1")?.naming).toBe("copy");
  expect(warnAboutShortages(swarm.view())).toEqual([]);
});

test("a manager with an earlier image under a tag is no holder of that tag", async () => {
  const swarm = new ImageSwarm("m1", "m2");
  swarm.put("m1", "web:1", { id: toImageId(1), naming: "tag", createdAt: 1, namedAt: 20 });
  swarm.put("m2", "web:1", { id: toImageId(2), naming: "tag", createdAt: 2, namedAt: 10 });
  swarm.deploy("web:1");
  await settle(swarm);
  expect(swarm.stores.get("m2")?.get("web:1")).toMatchObject({ id: toImageId(1), namedAt: 20 });
});

test("the only manager shares an image with a worker of this release, where nodes find it", async () => {
  const swarm = await start("m1");
  swarm.addNode("w1", { featureLevel: 16 });
  await settle(swarm);
  expect(swarm.requests).not.toContain("survey w1");
  expect(listImageShortages(swarm.view())).toEqual([]);
  swarm.addNode("w2");
  await settle(swarm);
  expect(swarm.listHolders(one)).toEqual(["m1", "w2"]);
  expect(findImageHolders(swarm.view(), one, "w1")).toContain("w2:2377");
});

test("nothing is written until the last manager is upgraded", async () => {
  const swarm = new ImageSwarm("m1");
  swarm.addNode("m2", { featureLevel: 16 });
  swarm.put("m1", one);
  swarm.deploy(one);
  await settle(swarm);
  expect([swarm.requests, swarm.view().table("imageCopies").size]).toEqual([[], 0]);
  describe(swarm, "m2", { featureLevel: currentLevel });
  await settle(swarm);
  expect(swarm.listHolders(one)).toEqual(["m1", "m2"]);
});

test("a demoted manager still hands over its image with the keys, and its removal warns until then", async () => {
  const swarm = await start("m1");
  swarm.addNode("m2");
  swarm.fixture.setNode("m1", { manager: null });
  const listWarnings = () =>
    removeNode(swarm.view(), "m1", true, swarm.fixture.clock.now()).warnings;
  expect(listWarnings()).toEqual([expect.stringContaining("m1 has the only available copy")]);
  await settle(swarm);
  expect(swarm.stores.get("m2")?.get(one)?.keys).toEqual(["source"]);
  expect(listWarnings()).toEqual([]);
});

test("a manager that ran the image gets its keys, instead of a third one getting the image", async () => {
  const swarm = await start("m1");
  for (const id of ["m2", "m3"]) swarm.addNode(id);
  swarm.put("m3", one);
  await settle(swarm);
  expect(swarm.listCopies()).toEqual([`copy ${one} m3`]);
});

test("a copy that its node reports as removed is made again", async () => {
  const swarm = await start("m1", "m2");
  removeFirstImage(swarm, "m2");
  await settle(swarm, 10_000);
  expect(swarm.listHolders(one)).toEqual(["m1", "m2"]);
});

test("the record goes with its service, also if the first write fails", async () => {
  const swarm = await start("m1", "m2");
  swarm.fixture.removeService("web");
  swarm.fixture.proposer.unavailable = true;
  await settle(swarm);
  swarm.fixture.proposer.unavailable = false;
  await settle(swarm, 10_000);
  expect(swarm.view().table("imageCopies").size).toBe(0);
});

test("a worker that has freed the image of an earlier revision does not get it again", async () => {
  const swarm = await start("m1", "w1");
  expect(findSecondWorker(swarm.view(), one)).toBe("w1");
  swarm.put("m1", two);
  swarm.deploy(two);
  await settle(swarm, 60_000);
  expect(findSecondWorker(swarm.view(), one)).toBeNull();
  removeFirstImage(swarm, "w1");
  await settle(swarm, 600_000);
  expect([swarm.listHolders(one), warnAboutShortages(swarm.view())]).toEqual([["m1"], []]);
  swarm.addNode("m2");
  await settle(swarm);
  expect(swarm.listHolders(one)).toEqual(["m1", "m2"]);
});

test("a rollback to an image that no node has is refused, until the advised load on a manager", async () => {
  const swarm = await start("m1", "m2");
  swarm.put("m1", two);
  swarm.deploy(two);
  await settle(swarm, 60_000);
  const rollBack = () => {
    const version = swarm.view().table("services").get("web")?.meta.version ?? 0;
    return rollBackService(swarm.view(), "web", version, swarm.fixture.clock.now());
  };
  for (const nodeId of ["m1", "m2"]) removeFirstImage(swarm, nodeId);
  await settle(swarm);
  swarm.elect();
  await settle(swarm);
  const requestCount = swarm.requests.length;
  await settle(swarm, 600_000);
  expect([swarm.requests.length, warnAboutShortages(swarm.view())]).toEqual([requestCount, []]);
  expect(rollBack).toThrow(`no node has the image ${one}`);
  swarm.put("m2", one);
  report(swarm, "m2", { kind: "image-stored", imageId: toImageId(1) });
  await settle(swarm);
  expect([rollBack().group.length > 0, swarm.listHolders(one)]).toEqual([true, ["m1", "m2"]]);
});
