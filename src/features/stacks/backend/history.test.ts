/** What the history says about a deployment after the next one has begun, with the real controllers. */
import { expect, test } from "vitest";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions, planOptions } from "./testing/stack-fixture.ts";

const web = (image: string, deploy = "") =>
  `services:\n  web: {image: "${image}", deploy: {${deploy}}}\n`;
const withStep = (image: string) => web(image, `labels: {shoal.pre_start: '[{"command":["up"]}]'}`);
const withJob = (image: string) => `services:
  migrate: {image: "${image}", deploy: {mode: replicated-job, restart_policy: {condition: none}}}
  web: {image: app, depends_on: {migrate: {condition: service_completed_successfully}}}`;
const slowly = "replicas: 3, update_config: {delay: 5m}, rollback_config: {delay: 5m}";

async function readHistory({ backend }: ReleaseFixture): Promise<string[]> {
  const revisions = await backend.stacks.history("st");
  return revisions.map(({ Outcome, Details }) => (Details ? `${Outcome}: ${Details}` : Outcome));
}

test.each([
  ["release step", withStep, "release step 1 of service st_web"],
  ["job", withJob, "job st_migrate"],
])("a superseded deployment names its %s that has failed later", async (_, file, name) => {
  const stack = new ReleaseFixture();
  await stack.deployAtomically(file("app:1"));
  await stack.deployAtomically(file("slow-broken:2"));
  await stack.begin(file("app:3"));
  const replaced = "superseded: replaced by revision 3 by root";
  expect((await readHistory(stack))[1]).toBe(replaced);
  await stack.cluster.clock.advance(700_000);
  expect(await readHistory(stack)).toEqual([
    "deployed",
    expect.stringMatching(`^${replaced}; its ${name} \\(task \\w+\\) failed later`),
    "deployed",
  ]);
});

test("a rollback that is repeated was not rolled back", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(web("app:1", slowly));
  await stack.deploy(web("app:2", slowly));
  await stack.cluster.clock.advance(1_000_000);
  for (const _ of [1, 2]) {
    await stack.backend.stacks.rollBack("st", 1, noOptions);
    await stack.settle();
  }
  await stack.cluster.clock.advance(1_000_000);
  expect((await readHistory(stack)).slice(2)).toEqual([
    "superseded: superseded: st_web; replaced by revision 4 by root",
    "deployed",
  ]);
});

test("a revision is undone only when its rollback has succeeded", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(web("crash:1"));
  await stack.deploy(web("app:2"));
  await stack.backend.stacks.rollBack("st", 1, noOptions);
  expect((await readHistory(stack))[1]).toBe("deployed: revision 3 is undoing it");
  await stack.settle();
  expect((await readHistory(stack))[1]).toBe(
    "deployed: revision 3 began to undo it, but is paused",
  );
});

test.each([
  ["a new image", "app:3", true],
  ["a new image, deployed atomically,", "app:3", true],
  ["the same file", "app:2", false],
  ["the same file, deployed atomically,", "app:2", false],
  ["a rollback", null, true],
])("%s says whether it lifts a user's pause", async (name, image, isLifted) => {
  const stack = new ReleaseFixture();
  const { stacks, services } = stack.backend;
  await stack.deploy(web("app:1", slowly));
  await stack.deploy(web("app:2", slowly));
  await services.controlRollout("st_web", "pause");
  await stack.settle();
  const file = image === null ? null : defineStack(web(image, slowly));
  const atomic = name.includes("atomically") && { atomic: { wantsBackup: false } };
  const plan = await (file
    ? stacks.plan(file, planOptions)
    : stacks.planRollback("st", 1, planOptions));
  const { Warnings } = await (file
    ? stacks.deploy(file, { ...noOptions, ...atomic })
    : stacks.rollBack("st", 1, noOptions));
  const says = (value: unknown) => JSON.stringify(value).includes("this change ends that pause");
  expect([!stack.service("st_web").isUpdatePaused, says(plan), says(Warnings)]).toEqual(
    Array(3).fill(isLifted),
  );
});
