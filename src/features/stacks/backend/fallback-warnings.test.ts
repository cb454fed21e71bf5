import { expect, test } from "vitest";
import { DataFixture } from "./testing/data-fixture.ts";

const file = (volume: string, web: string) => `
services:
  db: {image: pg, volumes: ["${volume}:/d"]}
  web: {image: "${web}"}
volumes:
  ${volume}: {labels: {shoal.volume: follow}}`;
const warning =
  /returns to revision 1, .* service st_db: .* instead of the data of volume st_other.*--atomic=false/;

/** The second revision is not atomic, so its database runs even if its site crashes. */
async function afterSecondRevision(volume: string, web: string): Promise<DataFixture> {
  const stack = new DataFixture();
  await stack.deployAtomically(file("data", "app:1"));
  await stack.deploy(file(volume, web));
  await stack.cluster.clock.advance(60_000);
  return stack;
}

test.each([
  ["has failed with another volume", "other", "crash:2", [expect.stringMatching(warning)]],
  ["has failed with the same volume", "data", "crash:2", []],
  ["has succeeded with another volume", "other", "app:2", []],
])("an atomic deployment after a revision that %s", async (_, volume, web, warnings) => {
  const stack = await afterSecondRevision(volume, web);
  const { Warnings } = await stack.begin(file(volume, "app:3"));
  expect(Warnings.filter((text) => text.includes("if this deployment fails"))).toEqual(warnings);
});

test("with --atomic=false, a failure leaves the database its volume", async () => {
  const stack = await afterSecondRevision("other", "crash:2");
  await stack.deploy(file("other", "crash:3"));
  await stack.cluster.clock.advance(60_000);
  const mounts = stack.liveTasks().flatMap(({ spec }) => spec.container.mounts);
  expect(mounts.map(({ source }) => source)).toEqual(["st_other"]);
});
