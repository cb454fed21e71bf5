import { expect, test } from "vitest";
import { ReleaseFixture } from "../features/stacks/backend/testing/release-fixture.ts";
import { noOptions } from "../features/stacks/backend/testing/stack-fixture.ts";
import type { Overview } from "./page/overview.ts";
import { judgeStack } from "./page/stack-health.ts";
import { canAbort, findRevision, findRollbackTarget, getStart } from "./page/stack-revisions.ts";
import { aRevision } from "./testing/applications.ts";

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
