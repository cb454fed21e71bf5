// Follows the proxies' reports through the dispatcher to the orchestrator's decision on canaries.
import { expect, test } from "vitest";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import { requestsWaitMs } from "../../../manager/orchestrator/canary-hold.ts";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { testTaskSpec } from "../../../manager/testing/rows.ts";
import type { Labels } from "../../../model/stored.ts";
import type { TrafficSample } from "../../../wire/http.ts";
import { countResponses, noTraffic } from "../model/traffic.ts";
import { RouteFixture, routedSpec } from "./testing/route-fixture.ts";
import { HttpTraffic } from "./traffic-reports.ts";

/** Starts a canary of release 1 beside two tasks of release 0. `n1` is the only entry node. */
async function startCanary(labels: Labels = {}) {
  const swarm = new RouteFixture();
  const all = { "shoal.canary": "1", "shoal.canary.promote": "1s", ...labels };
  const release = (forceUpdate: number) =>
    swarm.put({
      ...routedSpec("web", "a.test:80", all),
      mode: { kind: "replicated", replicas: 2 },
      task: testTaskSpec({ forceUpdate }),
    });
  await swarm.configure({ constraints: ["node.hostname==n1"] });
  await release(0);
  let leader = startLeader(swarm.cluster, ["n1", "n2"]);
  await release(1);
  const { id } = swarm.service("web");
  const sample = (isCanary: boolean, good: number, errors = 0): TrafficSample => ({
    route: "a.test",
    serviceId: id,
    isCanary,
    taskIds: swarm.cluster
      .running(id)
      .flatMap((task) => (isCanary && task.isCanary ? task.id : [])),
    counts: { ...noTraffic, statuses: [0, good, 0, 0, errors] },
  });
  return {
    swarm,
    release,
    sample,
    async report(samples: unknown, nodeId = "n1") {
      leader.agent(nodeId).deliver({ kind: "http-traffic", samples: samples as TrafficSample[] });
      await swarm.settle();
    },
    elect() {
      leader.stop();
      leader = startLeader(swarm.cluster, ["n1", "n2"]);
      return swarm.settle();
    },
    recent: () =>
      leader.dispatcher
        .getPart(HttpTraffic)
        .recent()
        .routes.map(({ counts }) => countResponses(counts)),
    message: () => swarm.service("web").updateStatus?.message,
    /** Returns the releases that run after a minute. */
    async outcome() {
      await swarm.cluster.clock.advance(20_000);
      return swarm.cluster
        .running(id)
        .map(({ spec }) => spec.forceUpdate)
        .sort()
        .join(" ");
    },
  };
}

test("a canary is promoted after enough requests, which a new leader continues to count", async () => {
  const { sample, report, elect, message, outcome } = await startCanary();
  await report([sample(true, 19), sample(false, 500)]);
  expect(await outcome()).toBe("0 0 1");
  await elect();
  await report([sample(false, 500)]);
  expect(message()).toContain("waiting for requests: the canaries have served 19 of the 20");
  await report([sample(true, 1)]);
  expect(await outcome()).toBe("1 1");
});

test.each([{ "shoal.canary.requests": "0" }, { "shoal.canary.traffic": "0%" }])(
  "with %j, a canary is promoted without requests",
  async (labels) => {
    expect(await (await startCanary(labels)).outcome()).toBe("1 1");
  },
);

test.each(["1s", "manual"])(
  "a failing canary is aborted if its promotion is %s",
  async (promote) => {
    const { sample, report, message, outcome } = await startCanary({
      "shoal.canary.promote": promote,
    });
    await report([sample(true, 10, 20), sample(false, 500)]);
    expect(await outcome()).toBe("0 0");
    expect(message()).toContain(
      "66.7% of 30 requests with a 5xx status, and the other tasks failed 0%",
    );
  },
);

test("a canary that fails as often as the other tasks is promoted", async () => {
  const { sample, report, outcome } = await startCanary();
  await report([sample(true, 10, 20), sample(false, 100, 200)]);
  expect(await outcome()).toBe("1 1");
});

test("a doubt delays the promotion until more requests have removed it", async () => {
  const { sample, report, message, outcome } = await startCanary();
  await report([sample(true, 28, 2), sample(false, 500)]);
  expect([await outcome(), message()]).toEqual([
    "0 0 1",
    expect.stringContaining("not conclusive"),
  ]);
  await report([sample(true, 200)]);
  expect(await outcome()).toBe("1 1");
});

test.each([
  ["promote", "1 1"],
  ["abort", "0 0"],
] as const)(
  "a canary without requests is held, and the advised %s ends that",
  async (verb, expected) => {
    const { swarm, message, outcome } = await startCanary();
    await swarm.cluster.clock.advance(requestsWaitMs);
    expect(message()).toMatch(RegExp(`^update held: .*"shoal service ${verb} web"`));
    swarm.commit(controlRollout(swarm.view, "web", verb, swarm.cluster.clock.now()).group);
    expect(await outcome()).toBe(expected);
  },
);

test("the errors of a replaced canary are not held against its successor", async () => {
  const { sample, report, release, outcome } = await startCanary();
  const late = sample(true, 0, 100);
  await report([sample(true, 0, 4), sample(false, 500)]);
  await release(2);
  await report([late]);
  expect(await outcome()).toBe("0 0 2");
  await report([sample(true, 20)]);
  expect(await outcome()).toBe("2 2");
});

test("malformed reports, and those of a node without a proxy, count for nothing", async () => {
  const { sample, report, recent, outcome } = await startCanary();
  const bad = sample(true, 0, 100);
  await report([bad], "n2");
  await report("text");
  await report([
    ...[null, 7, {}, { ...bad, counts: null }, { ...bad, taskIds: 1 }, { ...bad, route: "b.test" }],
    ...[[1], [0, 0, 0, 0, -1], [0, 0, 0, 0, 0.5]].map((statuses) => ({
      ...bad,
      counts: { ...noTraffic, statuses },
    })),
  ]);
  expect([recent(), await outcome()]).toEqual([[], "0 0 1"]);
});

test("the recent traffic is that of about a minute", async () => {
  const { swarm, sample, report, recent } = await startCanary();
  await report([sample(false, 3)]);
  await swarm.cluster.clock.advance(50_000);
  await report([sample(false, 4)]);
  expect(recent()).toEqual([7]);
  await swarm.cluster.clock.advance(20_000);
  expect(recent()).toEqual([4]);
});
