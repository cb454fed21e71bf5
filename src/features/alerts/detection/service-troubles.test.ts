import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { aService, aServiceSpec, instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { ReleaseFixture } from "../../stacks/backend/testing/release-fixture.ts";
import { findServiceTroubles } from "./service-troubles.ts";
import { Swarm } from "./testing/swarm.ts";
import { describeTrouble, Findings } from "./trouble.ts";

test("the alert of a crash loop names the revision that has last changed the service", async () => {
  const stack = new ReleaseFixture();
  const file = (image: string) => `services: {web: {image: "${image}"}}`;
  await stack.deploy(file("app:1"));
  await stack.deploy(file("app:2"));
  const { cluster } = stack;
  cluster.plan = { ...cluster.plan, end: () => ({ afterMs: 500, state: "failed" }) };
  await stack.kill("st_web");
  const findings = new Findings(false);
  runToCompletion(findServiceTroubles(findings, cluster.store.view(), cluster.clock.now()));
  const troubles = findings.troubles.filter(({ rule }) => rule === "SwarmServiceCrashLoop");
  expect(troubles.map((trouble) => describeTrouble(trouble).cause)).toEqual([
    expect.stringMatching(/; its last deployment is revision 2 of stack st \(deployed\)$/),
  ]);
});

test("an alert says that an update is paused only while it is", () => {
  const swarm = new Swarm();
  const spec = aServiceSpec("web", { mode: { kind: "replicated", replicas: 0 } });
  const paused = {
    state: "paused",
    startedAt: instant(0),
    completedAt: null,
    message: "",
  } as const;
  swarm.commit(insertRow("services", aService("s", { spec, previousSpec: spec })));
  const changes = [
    {},
    { state: "updating" },
    {},
    { state: "rollback_started", failure: "a task has failed" },
  ] as const;
  const titles = changes.map((change) => {
    swarm.set("services", "s", { updateStatus: { ...paused, ...change } });
    swarm.pass(0.1, 6_000);
    return swarm.open.map(({ Summary }) => Summary).join();
  });
  expect(titles).toEqual([
    "The update of service web is paused after a failure",
    "The update of service web had a failure, and is no longer paused",
    "The update of service web is paused after a failure",
    "The update of service web has failed and was rolled back",
  ]);
});
