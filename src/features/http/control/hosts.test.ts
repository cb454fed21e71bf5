import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ShoalError } from "../../../lib/errors.ts";
import { rollBackService } from "../../../manager/control/services.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { testTaskSpec } from "../../../manager/testing/rows.ts";
import { defaultUpdate } from "../../../model/defaults.ts";
import { updateRow } from "../../../store/actions.ts";
import type { HttpHost } from "../model/host.ts";
import { defaultHttpSettings } from "../model/settings.ts";
import { chooseSource, getOwner, listClaimants } from "./hosts.ts";
import { findHost } from "./lookup.ts";
import { resolveRoutes, toProxyHost } from "./routes.ts";
import { aCertificate, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const { acme } = defaultHttpSettings;

function setHost(swarm: RouteFixture, changes: Partial<HttpHost>): void {
  swarm.commit([updateRow("httpHosts", findHost(swarm.view, "a.test") as HttpHost, changes)]);
}

/** Two stacks create a route for `a.test` at the same time. */
async function race(): Promise<RouteFixture> {
  const swarm = new RouteFixture();
  const specs = [routedSpec("shop_web", "a.test:80"), routedSpec("blog_web", "a.test/blog:80")];
  for (const group of specs.map((spec) => swarm.decide(spec))) swarm.commit(group);
  expect(swarm.listServed("a.test")).toEqual(["/ shop_web"]);
  await swarm.settle();
  return swarm;
}

test("of two concurrent deployments, the first gets the name until it gives it up", async () => {
  const swarm = await race();
  expect(resolveRoutes(swarm.view, "a.test").map(({ conflict }) => conflict)).toEqual([
    null,
    "a.test belongs to another stack",
  ]);
  await swarm.remove("shop_web");
  expect(swarm.listServed("a.test")).toEqual(["/blog blog_web"]);
});

test("a stack that has lost a race does not keep the owner from adding a route", async () => {
  const swarm = await race();
  await swarm.put(routedSpec("shop_api", "a.test/api:80"));
  await swarm.remove("shop_web");
  expect(swarm.listServed("a.test")).toEqual(["/api shop_api"]);
  expect(() => swarm.decide(routedSpec("blog_api", "a.test/x:80"))).toThrow("another stack");
});

test("the next owner of a name is not served with the secret of the previous one", async () => {
  const swarm = await race();
  setHost(swarm, { certificate: aCertificate({ kind: "secret", secretId: "s" }) });
  expect(toProxyHost(swarm.view, "a.test")?.pem).toBe("KEY\nCHAIN\n");
  await swarm.remove("shop_web");
  expect(toProxyHost(swarm.view, "a.test")?.pem).toBeNull();
});

test("an automatic rollback does not take a name back, and a requested one is refused", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("shop_web", "a.test:80"));
  await swarm.put(routedSpec("shop_old", "b.test:80"));
  await swarm.put(routedSpec("shop_old", "c.test:80"));
  const update = { ...defaultUpdate, failureAction: "rollback" } as const;
  const task = testTaskSpec({ forceUpdate: 1 });
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ spec }) => (spec.forceUpdate === 1 ? { afterMs: 4_000, state: "failed" } : null),
  };
  await swarm.put({ ...routedSpec("shop_web", "d.test:80"), update, task });
  // The name is reserved, so only a race gets it.
  swarm.cluster.createService("blog_web", routedSpec("blog_web", "a.test:80, b.test:80"));
  await swarm.cluster.clock.advance(60_000);
  expect(swarm.service("shop_web").spec.labels["shoal.http"]).toBe("a.test:80");
  expect(swarm.listServed("a.test")).toEqual(["/ blog_web"]);
  const { version } = swarm.service("shop_old").meta;
  expect(() => rollBackService(swarm.view, "shop_old", version, swarm.cluster.clock.now())).toThrow(
    "b.test belongs to another stack",
  );
});

test("a name stays with its stack while one of its services uses it", async () => {
  const step = fc.record({
    name: fc.constantFrom("shop_web", "shop_api", "blog_web", "blog_api", "solo"),
    routes: fc.constantFrom("a.test:80", "a.test/x:80", "b.test:80", null),
    // Races and automatic rollbacks write a spec that no check has seen in this state.
    isChecked: fc.boolean(),
  });
  const property = fc.property(fc.array(step, { minLength: 8 }), async (steps) => {
    const swarm = new RouteFixture();
    let owner: string | undefined;
    for (const { name, routes, isChecked } of steps) {
      const spec = routedSpec(name, routes);
      const [current] = swarm.view.table("services").by("name", name);
      try {
        if (isChecked) swarm.commit(swarm.decide(spec));
        else if (current === undefined) swarm.cluster.createService(name, spec);
        else swarm.cluster.updateService(current.id, spec);
      } catch (error) {
        if (!(error instanceof ShoalError)) throw error;
      }
      await swarm.cluster.clock.advance(100);
      const stacks = listClaimants(swarm.view, "a.test").map(getOwner);
      if (owner === undefined || !stacks.includes(owner)) [owner] = stacks;
      const served = swarm.listServed("a.test").map((line) => line.split(" "));
      const owners = served.map(([, service = ""]) => getOwner(swarm.service(service)));
      expect([...new Set(owners)]).toEqual(owner === undefined ? [] : [owner]);
      expect(new Set(served.map(([path]) => path)).size).toBe(served.length);
      expect(findHost(swarm.view, "a.test")?.stack).toBe(owner);
    }
  });
  await fc.assert(property, { numRuns: 20 });
});

test("only a certificate of an ACME server outlives its route, until it expires", async () => {
  for (const origin of [{ kind: "internal" }, { kind: "acme", directory: "d" }] as const) {
    const swarm = new RouteFixture();
    await swarm.put(routedSpec("web", "a.test:80"));
    const certificate = aCertificate(origin, swarm.cluster.clock.now() + 60_000);
    setHost(swarm, { certificate });
    await swarm.remove("web");
    const kept = origin.kind === "acme" ? certificate : undefined;
    expect(findHost(swarm.view, "a.test")?.certificate).toEqual(kept);
    expect(toProxyHost(swarm.view, "a.test")).toBeNull();
    await swarm.cluster.clock.advance(60_000);
    expect(findHost(swarm.view, "a.test")).toBeUndefined();
  }
});

test.each([
  ["shop.test", undefined, acme.directory, { kind: "internal" }],
  ["shop.example.com", "auto", acme.directory, { kind: "internal" }],
  ["intranet", "auto", acme.directory, { kind: "internal" }],
  ["notexample.com", "auto", acme.directory, { kind: "acme-http" }],
  ["shop.test", "auto", "https://ca.test/dir", { kind: "acme-http" }],
  ["shop.localhost", "auto", "https://ca.test/dir", { kind: "internal" }],
  ["*.shop.test", "auto", "https://ca.test/dir", { kind: "acme-dns", names: [] }],
  ["shop.test", "dns:Hook", acme.directory, { kind: "acme-dns", names: ["shop_hook", "hook"] }],
  ["shop.test", "site", acme.directory, { kind: "secret", names: ["shop_site", "site"] }],
])("the source for %s with %s and %s is %j", (name, tls, directory, expected) => {
  const { labels } = routedSpec("shop_web", null, tls ? { "shoal.http.tls": tls } : {});
  expect(chooseSource(name, labels, { ...acme, directory })).toEqual(expected);
});
