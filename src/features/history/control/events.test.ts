import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { insertRow } from "../../../store/actions.ts";
import { createAlert } from "../../alerts/detection/tracker.ts";
import { ReleaseFixture } from "../../stacks/backend/testing/release-fixture.ts";
import { describeChange, findOutcome, listStoredEvents } from "./events.ts";

const file = (image: string, labels = "") =>
  `services: {web: {image: "${image}", deploy: {replicas: 2, labels: {${labels}}}}}`;

test("a deployment is one event, also when it is read from the rows again, and a promotion is another", async () => {
  const stack = new ReleaseFixture();
  const { store } = stack.cluster;
  const texts: string[] = [];
  store.watch(({ changes }) =>
    texts.push(...changes.flatMap((change) => describeChange(change, store.view())?.Text ?? [])),
  );
  await stack.deploy(file("app:1"));
  await stack.deployAtomically(file("app:2"));
  await stack.deploy(file("app:3", 'shoal.canary: "1"'));
  await stack.backend.stacks.promote("st");
  await stack.settle();
  const revisions = [1, 2, 3].map((number) => `Revision ${number} by root`);
  expect(texts).toEqual([...revisions, "st_web had its canaries promoted"]);
  expect(runToCompletion(listStoredEvents(store.view())).map(({ Text }) => Text)).toEqual(
    revisions,
  );
});

test("the event of a deployment has its outcome, unless a later stack has taken its number", async () => {
  const stack = new ReleaseFixture();
  await stack.deploy(file("app:1"));
  await stack.deployAtomically(file("crash:2"));
  const view = stack.cluster.store.view();
  const events = runToCompletion(listStoredEvents(view));
  const read = (shiftSeconds: number) =>
    events.map((one) => findOutcome(view, { ...one, Time: one.Time + shiftSeconds }).Outcome);
  expect(read(0)).toEqual(["deployed", "rolled back", "deployed"]);
  expect(read(-60)).toEqual([undefined, undefined, undefined]);
});

test("the event of a stack's alert does not call the stack a service", () => {
  const { store, proposer, clock } = new ReleaseFixture().cluster;
  const texts: string[] = [];
  store.watch(({ changes }) =>
    texts.push(...changes.flatMap((change) => describeChange(change, store.view())?.Text ?? [])),
  );
  const summary = "The deployment of stack st has failed";
  const subject = { kind: "stack", id: "", name: "st", stack: "st" } as const;
  const describe = () => ({ summary });
  const trouble = { key: "k", rule: "SwarmUpdateRolledBack", subject, describe } as const;
  proposer.commit([insertRow("alerts", createAlert("a", trouble, clock.now()))]);
  expect(texts).toEqual([summary]);
});
