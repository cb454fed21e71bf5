import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { noTraffic } from "../model/traffic.ts";
import { describeRoutes } from "./status.ts";
import { RouteFixture, routedSpec } from "./testing/route-fixture.ts";

test("a route compares the latency of its canaries while both groups answer", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("web", "a.test:80"));
  const describe = (...totals: number[]) => {
    const routes = totals.map((totalMs, index) => ({
      route: "a.test",
      serviceId: swarm.service("web").id,
      isCanary: index > 0,
      counts: { ...noTraffic, statuses: [0, 10, 0, 0, 0], totalMs },
    }));
    const options = {
      now: swarm.cluster.clock.now(),
      user: null,
      traffic: { windowMs: 60_000, routes },
    };
    return runToCompletion(describeRoutes(swarm.view, options))[0]?.MeanMs;
  };
  expect([describe(40), describe(40, 11_000)]).toEqual([undefined, { Stable: 4, Canary: 1_100 }]);
});
