import { expect, test } from "vitest";
import { ReleaseFixture } from "../features/stacks/backend/testing/release-fixture.ts";
import { defineStack, noOptions } from "../features/stacks/backend/testing/stack-fixture.ts";
import { runToCompletion } from "../lib/steps.ts";
import { writeRoutes } from "./overview.ts";
import type { Overview } from "./page/overview.ts";
import { judgeStack } from "./page/stack-health.ts";
import {
  canAbort,
  findRevision,
  findRollbackTarget,
  getStart,
  listPhases,
} from "./page/stack-revisions.ts";
import { aRevision, aRoute } from "./testing/applications.ts";

const healthy = {
  services: { a: { id: "a", name: "st_web", stack: "st" }, b: { id: "b", stack: "other" } },
  health: { a: { severity: "ok", state: "healthy" }, b: { severity: "problem", state: "failed" } },
  routes: {},
} as unknown as Overview;

const file = (image: string, action = "pause") => `services:
  web: {image: "${image}", deploy: {update_config: {failure_action: ${action}}}}
  worker: {image: "worker:${image.length}"}`;

type Case = [string, (stack: ReleaseFixture) => Promise<unknown>, RegExp, boolean, number | null];
test.each<Case>([
  ["ok healthy", (stack) => stack.deploy(file("app:22")), /^$/, false, 1],
  ["notice deploying", (stack) => stack.begin(file("app:22")), /is being deployed/, true, 1],
  [
    "problem deployment paused",
    (stack) => stack.deploy(file("crash:2")),
    /st_worker still has/,
    true,
    1,
  ],
  [
    "problem partly rolled back",
    (stack) => stack.deploy(file("crash:2", "rollback")),
    /st_worker still has/,
    true,
    1,
  ],
  [
    "notice rolled back",
    (stack) => stack.deployAtomically(file("crash:2")),
    /Revision 2 was undone: .*st_web/,
    false,
    null,
  ],
])(
  "a stack whose services are healthy can be: %s",
  async (expected, change, reason, isAbortable, target) => {
    const stack = new ReleaseFixture();
    await stack.deploy(file("app:1"));
    await change(stack);
    const revisions = await stack.backend.stacks.history("st");
    const { severity, state, reasons } = judgeStack("st", healthy, revisions);
    expect(`${severity} ${state}`).toBe(expected);
    expect(reasons.join()).toMatch(reason);
    expect(findRollbackTarget(revisions, 2)).toBe(target);
    const isAborted = await stack.backend.stacks.abort("st", noOptions).then(
      () => true,
      () => false,
    );
    expect([canAbort(revisions), isAborted]).toEqual([isAbortable, isAbortable]);
  },
);

test("an event of a removed stack does not open a later revision with the same number", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1"));
  const revisions = await stack.backend.stacks.history("st");
  const [start = 0] = revisions.map(getStart);
  const found = [null, start, start - 3600].map((at) => findRevision(revisions, 1, at)?.Revision);
  expect(found).toEqual([1, 1, undefined]);
});

test("a revision that has undone a failure offers no rollback to what it has restored", () => {
  const revisions = [
    aRevision({ Revision: 1 }),
    aRevision({ Revision: 2, Outcome: "failed" }),
    aRevision({ Revision: 3, RollbackTo: 1 }),
  ];
  expect([2, 3].map((number) => findRollbackTarget(revisions, number))).toEqual([1, null]);
});

test.each([
  [false, "notice starting"],
  [true, "problem route waiting"],
])("a route that waits, and needs action (%s), makes its stack: %s", (NeedsAction, expected) => {
  const Problems = [{ Summary: "no certificate", Message: "there is none yet", NeedsAction }];
  const route = aRoute("pr-1.test", { Stack: "st", State: "waiting", Problems });
  const routes = Object.fromEntries(runToCompletion(writeRoutes([route], 0)));
  const { severity, state } = judgeStack("st", { ...healthy, routes }, []);
  expect(`${severity} ${state}`).toBe(expected);
});

test("a rollback has the commit that it restores, also through another rollback", async () => {
  const stack = new ReleaseFixture();
  const { stacks } = stack.backend;
  const deploy = async (image: string, message: string) => {
    const atomic = { wantsBackup: false };
    await stacks.deploy(defineStack(file(image)), { ...noOptions, message, atomic });
    await stack.settle();
    await stack.settle();
  };
  await deploy("app:1", "4f2a9c1 Open the shop");
  await deploy("crash:2", "9b1d3e7 Add the search");
  await deploy("crash:33", "Try again");
  const revisions = await stacks.history("st");
  expect(revisions.map(({ Commit }) => Commit?.ID)).toEqual([
    "4f2a9c1",
    "9b1d3e7",
    "4f2a9c1",
    undefined,
    "4f2a9c1",
  ]);
});

test("a deployment without release steps has no phase for them", async () => {
  const stack = new ReleaseFixture();
  await stack.deployAtomically(file("app:1"));
  const revisions = await stack.backend.stacks.history("st");
  const phases = revisions.flatMap((revision) => listPhases(revision, 0));
  expect(phases.map(({ text }) => text)).toEqual(["Pulling images", "Updating services"]);
});

test("a deployment that is not atomic has the time of its update, also while it runs", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1"));
  await stack.backend.stacks.deploy(defineStack(file("app:22")), noOptions);
  const now = stack.cluster.clock.now() + 3_000;
  const revisions = await stack.backend.stacks.history("st");
  expect(revisions.flatMap((revision) => listPhases(revision, now))).toEqual([
    { text: "Updating services", state: "done", seconds: expect.closeTo(5, 0) },
    { text: "Updating services", state: "running", seconds: expect.closeTo(3, 0) },
  ]);
});

test("the phase of a paused deployment is not shown as running", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1"));
  await stack.deploy(file("crash:2"));
  const revisions = await stack.backend.stacks.history("st");
  const phases = revisions.flatMap((revision) => listPhases(revision, 0));
  expect(phases.map(({ state }) => state)).toEqual(["done", "paused"]);
});
