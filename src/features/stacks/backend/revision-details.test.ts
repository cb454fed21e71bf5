import { expect, test } from "vitest";
import { ReleaseFixture } from "./testing/release-fixture.ts";

const web = (version: number, step = "migrate") =>
  `web: {image: "app:${version}", environment: {KEY: secret${version}}, deploy: {labels: {shoal.pre_start: '[{"command":["${step}"]}]'}}}`;
const [db, cache] = ["db: {image: db}", "cache: {image: cache}"];
const file = (...services: string[]) => `services: {${services.join(", ")}}`;

test("a revision lists the services that it changed, without the values of variables", async () => {
  const stack = new ReleaseFixture();
  for (const [index, [text, prune, expected]] of (
    [
      [file(web(1), db), false, ["create st_db", "create st_web"]],
      [file(web(2)), false, ["update st_web"]],
      [file(web(2), db, cache), false, ["create st_cache"]],
      [file(web(2), db), true, ["remove st_cache"]],
    ] as const
  ).entries()) {
    await stack.deploy(text, prune);
    const { Changes } = await stack.backend.stacks.revision("st", index + 1);
    expect(Changes?.map(({ Action, Name }) => `${Action} ${Name}`)).toEqual(expected);
    expect(JSON.stringify(Changes)).not.toContain("secret");
  }
  await expect(stack.backend.stacks.revision("st", 9)).rejects.toThrow("has no revision 9");
});

test("the oldest stored revision does not claim to have created the stack", async () => {
  const stack = new ReleaseFixture();
  for (let version = 1; version <= 11; version++) await stack.deploy(file(web(version)));
  expect((await stack.backend.stacks.revision("st", 2)).Changes).toBeNull();
});

test.each([
  ["migrate", "complete"],
  ["slow", "running"],
  ["broken", "failed"],
])("the step %s belongs to the revision that ran it", async (step, State) => {
  const stack = new ReleaseFixture();
  await stack.deployAtomically(file(web(1)));
  await stack.deployAtomically(file(web(2, step)));
  for (const { Revision } of await stack.backend.stacks.history("st")) {
    const { Steps } = await stack.backend.stacks.revision("st", Revision);
    expect(Steps).toMatchObject(Revision === 2 ? [{ Name: "st_web step 1 of 1", State }] : []);
  }
});

test("a user does not see the revision of another stack", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file(db));
  const { stacks } = stack.addUser({
    name: "bob",
    role: "deployer",
    stacks: ["blog"],
    grants: [],
    shares: [],
    ports: [],
  });
  await expect(stacks.revision("st", 1)).rejects.toThrow("stack st not found");
});
