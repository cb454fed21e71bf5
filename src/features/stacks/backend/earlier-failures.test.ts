import { expect, test } from "vitest";
import { updateRow } from "../../../store/actions.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";

const file = (order: string) =>
  `services: {db: {image: pg, deploy: {update_config: {order: ${order}}}}}`;

test("a task that was killed and replaced before an atomic deployment does not fail it", async () => {
  const stack = new ReleaseFixture();
  const { clock, proposer } = stack.cluster;
  await stack.begin(file("stop-first"));
  await clock.advance(20_000);
  for (const task of stack.liveTasks()) {
    const now = clock.now();
    const status = { ...task.status, state: "failed", at: now, appliedAt: now } as const;
    proposer.commit([updateRow("tasks", task, { status })]);
  }
  await clock.advance(10_000);

  await stack.begin(file("start-first"));
  await clock.advance(60_000);

  expect((await stack.outcomes()).slice(1)).toEqual(["deployed"]);
});
