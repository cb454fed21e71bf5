import { describe, expect, test } from "vitest";
import { getIngressPorts } from "../../../manager/dispatcher/assignments-peers.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { testTaskSpec } from "../../../manager/testing/rows.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { aNetwork } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { findHost } from "./lookup.ts";
import { toProxyHost, toProxyService } from "./routes.ts";
import { passwordLine, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const stepMs = 20_000;

function createSwarm(state: "complete" | "failed"): RouteFixture {
  const swarm = new RouteFixture();
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ oneOff }) => (oneOff === undefined ? null : { afterMs: stepMs, state }),
  };
  return swarm;
}

/** Returns a new version that has a release step. */
function release(name: string, routes: string | null, labels: Labels = {}): ServiceSpec {
  const steps = { "shoal.pre_start": '[{"command":["migrate"]}]' };
  const task = testTaskSpec();
  return {
    ...routedSpec(name, routes, { ...labels, ...steps }),
    task: { ...task, container: { ...task.container, env: ["VERSION=2"] } },
  };
}

describe.each(["complete", "failed"] as const)("with a release step that ends as %s", (state) => {
  /** Expects the old value during the step, and after it unless the step has succeeded. */
  async function expectChange<T>(swarm: RouteFixture, read: () => T, before: T, after: T) {
    expect(read()).toEqual(before);
    await swarm.cluster.clock.advance(stepMs);
    expect(read()).toEqual(state === "complete" ? after : before);
  }

  test("a route keeps the port of the running version", async () => {
    const swarm = createSwarm(state);
    await swarm.put(routedSpec("shop_web", "a.test:80"));
    await swarm.put(release("shop_web", "a.test:8080"));
    const { id } = swarm.service("shop_web");
    const read = () => [
      toProxyService(swarm.view, id)?.ports,
      toProxyHost(swarm.view, "a.test")?.routes[0]?.target,
    ];
    const expected = (port: number) => [[port], { kind: "service" as const, serviceId: id, port }];
    await expectChange(swarm, read, expected(80), expected(8080));
  });

  test("the old host name serves, and both names are reserved", async () => {
    const swarm = createSwarm(state);
    await swarm.put(routedSpec("shop_web", "a.test:80"));
    await swarm.put(release("shop_web", "b.test:80"));
    for (const host of ["a.test", "b.test"]) {
      expect(() => swarm.decide(routedSpec("blog_web", `${host}:80`))).toThrow("another stack");
    }
    const read = () =>
      ["a.test", "b.test"].filter((host) => toProxyHost(swarm.view, host) !== null);
    await expectChange(swarm, read, ["a.test"], ["b.test"]);
    expect(findHost(swarm.view, state === "complete" ? "a.test" : "b.test")).toBeUndefined();
  });

  test("the last route of the swarm keeps its proxies", async () => {
    const swarm = createSwarm(state);
    await swarm.put(routedSpec("shop_web", "a.test:80"));
    await swarm.put(release("shop_web", null));
    const read = () => [...swarm.view.table("tasks").by("http-proxy", "all")].length > 0;
    await expectChange(swarm, read, true, false);
  });

  test("the running version keeps its password", async () => {
    const swarm = createSwarm(state);
    swarm.addSecret("users", passwordLine);
    await swarm.put(routedSpec("shop_web", "a.test:80", { "shoal.http.auth": "users" }));
    await swarm.put(release("shop_web", "a.test:80"));
    const read = () => toProxyService(swarm.view, swarm.service("shop_web").id)?.passwords?.length;
    await expectChange(swarm, read, 1, undefined);
  });

  test("a new service takes a path only when it may start", async () => {
    const swarm = createSwarm(state);
    await swarm.put(routedSpec("shop_web", "a.test:80"));
    await swarm.put(release("shop_api", "a.test/api:80, b.test:80"));
    expect(swarm.listServed("b.test")).toEqual(["/ shop_api"]);
    const read = () => swarm.listServed("a.test");
    await expectChange(swarm, read, ["/ shop_web"], ["/ shop_web", "/api shop_api"]);
  });

  test("a published port keeps the target of the running version", async () => {
    const swarm = createSwarm(state);
    const ingress = aNetwork("ingress");
    swarm.commit([insertRow("networks", { ...ingress, spec: { ...ingress.spec, ingress: true } })]);
    const publish = (spec: ServiceSpec, target: number): ServiceSpec => ({
      ...spec,
      ports: [{ name: "", protocol: "tcp", mode: "ingress", published: 8000, target }],
    });
    await swarm.put(publish(routedSpec("shop_web", null), 80));
    await swarm.put(publish(release("shop_web", null), 8080));
    const read = () => getIngressPorts(swarm.service("shop_web")).map(({ target }) => target);
    await expectChange(swarm, read, [80], [8080]);
  });
});
