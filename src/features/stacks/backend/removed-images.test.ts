/** Verifies the advice of a rollback to a revision that has given up its images. */
import { expect, test } from "vitest";
import { insertRow } from "../../../store/actions.ts";
import { giveUpImages, type OldRevision } from "../control/old-revisions.ts";
import { listServiceRevisions } from "../control/service-revisions.ts";
import { listStackRevisions } from "../control/stack-revisions.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { noOptions } from "./testing/stack-fixture.ts";

/** Deploys the versions, of which the first has then given up its images. */
async function setUp(versions: readonly string[]) {
  const fixture = new ReleaseFixture();
  const { store, proposer } = fixture.cluster;
  for (const version of versions)
    await fixture.deploy(`services: {web: {image: "app:${version}"}}`);
  const view = store.view();
  const histories: (readonly OldRevision[])[] = [
    listStackRevisions(view, "st"),
    listServiceRevisions(view, fixture.service("st_web").id),
  ];
  for (const row of histories.flatMap((rows) => rows.slice(0, 1)))
    proposer.commit(giveUpImages(store.view(), row, "n1"));
  const readImage = () => fixture.service("st_web").spec.task.container.image;
  return { stacks: fixture.backend.stacks, fixture, readImage };
}

test("after a rollback, the refusal of the next one names the newest other revision that worked", async () => {
  const { stacks, fixture, readImage } = await setUp(["1", "2", "3", "crash4"]);
  await stacks.rollBack("st", 2, noOptions);
  await fixture.settle();
  await expect(stacks.rollBack("st", null, noOptions)).rejects.toThrow(
    /to revision 1: its images were removed.*"shoal stack rollback --to 3 st"/,
  );
  await stacks.rollBack("st", 3, noOptions);
  expect(readImage()).toBe("app:3");
});

test("the refusal for a service skips the revisions that equal the running one", async () => {
  const { stacks, readImage } = await setUp(["1", "2", "3", "crash4", "3"]);
  await expect(stacks.rollBackService("st_web", 1)).rejects.toThrow(
    '"shoal service rollback --to 2 st_web"',
  );
  await stacks.rollBackService("st_web", 2);
  expect(readImage()).toBe("app:2");
});

test("no revision is advised if only the running one has images", async () => {
  const { stacks } = await setUp(["1", "2"]);
  const ending = /deploy that version again from its source$/;
  await expect(stacks.rollBack("st", 1, noOptions)).rejects.toThrow(ending);
  await expect(stacks.rollBackService("st_web", 1)).rejects.toThrow(ending);
});

test("a revision whose image no node has is neither restored nor advised", async () => {
  const imageId = `sha256:${"a".repeat(64)}`;
  const { stacks, fixture, readImage } = await setUp(["1", "2", `3@${imageId}`, "4"]);
  const flags = { isCurrent: false, isNamed: false, isReleased: false, problem: null };
  const row = { id: `app:3@${imageId}`, imageId, nodeIds: [], keys: [], ...flags };
  fixture.cluster.proposer.commit([insertRow("imageCopies", row)]);
  const refusal = `no node has the image ${row.id}`;
  await expect(stacks.rollBack("st", null, noOptions)).rejects.toThrow(refusal);
  await expect(stacks.rollBackService("st_web", 3)).rejects.toThrow(refusal);
  await expect(stacks.rollBack("st", 1, noOptions)).rejects.toThrow("--to 2 st");
  await expect(stacks.rollBackService("st_web", 1)).rejects.toThrow("--to 2 st_web");
  expect(readImage()).toBe("app:4");
});
