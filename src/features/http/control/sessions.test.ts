import { expect, test } from "vitest";
import { removeNetwork } from "../../../manager/control/networks.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { type RouteLeader, startLeader } from "../../../manager/testing/route-leader.ts";
import { updateRow } from "../../../store/actions.ts";
import type { HttpAssignment } from "../../../wire/http.ts";
import type { HttpHost } from "../model/host.ts";
import { findHost } from "./lookup.ts";
import { aCertificate, passwordLine, RouteFixture, routedSpec } from "./testing/route-fixture.ts";

/** `n1` is the only entry node. The service `web` has passwords and a certificate. */
async function setUp() {
  const swarm = new RouteFixture();
  await swarm.configure({ constraints: ["node.hostname==n1"] });
  swarm.addSecret("users", passwordLine);
  await swarm.put(routedSpec("web", "a.test:80", { "shoal.http.auth": "users" }));
  const certificate = aCertificate({ kind: "internal" });
  swarm.commit([
    updateRow("httpHosts", findHost(swarm.view, "a.test") as HttpHost, { certificate }),
  ]);
  const leader = startLeader(swarm.cluster, ["n1", "n2"]);
  await swarm.settle();
  return { swarm, leader };
}

/** Returns the messages about routes that a node has received since the last call. */
function take(leader: RouteLeader, nodeId: string): readonly HttpAssignment[] {
  return leader
    .agent(nodeId)
    .sent.splice(0)
    .filter((message) => message.kind === "http");
}
const everything = {
  isComplete: true,
  hosts: [{ name: "a.test", pem: "KEY\nCHAIN\n" }],
  services: [{ name: "web" }],
};
const nothing = { isComplete: true, hosts: [], services: [] };

test("keys and passwords reach only the entry nodes, and a former one forgets them", async () => {
  const { swarm, leader } = await setUp();
  expect(JSON.stringify(leader.agent("n2").sent)).not.toMatch(/KEY|\$2y\$/);
  expect([take(leader, "n1"), take(leader, "n2")]).toMatchObject([[everything], [nothing]]);
  await swarm.configure({ constraints: ["node.hostname==n2"] });
  expect([take(leader, "n1"), take(leader, "n2")]).toMatchObject([[nothing], [everything]]);
  await swarm.put(routedSpec("api", "b.test:80"));
  expect(take(leader, "n1")).toEqual([]);
});

test("a change sends only what has changed", async () => {
  const { swarm, leader } = await setUp();
  take(leader, "n1");
  const api = routedSpec("api", "b.test:80");
  await swarm.put(api);
  expect(take(leader, "n1")).toMatchObject([
    { isComplete: false, hosts: [{ name: "b.test" }], services: [{ name: "api" }] },
  ]);
  await swarm.put({ ...api, mode: { kind: "replicated", replicas: 3 } });
  expect(take(leader, "n1")).toEqual([]);
  const { id } = swarm.service("api");
  await swarm.remove("api");
  expect(take(leader, "n1")).toMatchObject([
    { hosts: [], removedHosts: ["b.test"], removedServices: [id] },
  ]);
});

test("the routes of a new version are sent when its release step has succeeded", async () => {
  const { swarm, leader } = await setUp();
  take(leader, "n1");
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ oneOff }) => (oneOff === undefined ? null : { afterMs: 3_000, state: "complete" }),
  };
  const next = routedSpec("web", "b.test:8080", { "shoal.pre_start": '[{"command":["true"]}]' });
  const container = { ...next.task.container, env: ["VERSION=2"] };
  await swarm.put({ ...next, task: { ...next.task, container } });
  expect(take(leader, "n1")).toEqual([]);
  await swarm.settle();
  expect(take(leader, "n1")).toMatchObject([
    { hosts: [{ name: "b.test" }], removedHosts: ["a.test"], services: [{ ports: [8080] }] },
  ]);
});

test("the first message of a new leader has all routes, and precedes the tasks", async () => {
  const { swarm, leader } = await setUp();
  leader.stop();
  const next = startLeader(swarm.cluster, ["n1"]);
  await swarm.settle();
  const kinds = next.agent("n1").sent.map(({ kind }) => kind);
  expect(kinds.indexOf("http")).toBeLessThan(kinds.indexOf("assign-all"));
  expect(take(next, "n1")).toMatchObject([everything]);
});

test("a node that was away while the routes and their network were removed forgets its keys", async () => {
  const { swarm, leader } = await setUp();
  leader.stop();
  await swarm.remove("web");
  swarm.commit(removeNetwork(swarm.view, "shoal-http").group);
  const next = startLeader(swarm.cluster, ["n1"]);
  await swarm.settle();
  expect(take(next, "n1")).toMatchObject([nothing]);
});

test("a redirect follows when its target stops using HTTPS", async () => {
  const { swarm, leader } = await setUp();
  const redirect = { "shoal.http.redirect": "www.b.test" };
  await swarm.put(routedSpec("shop_web", "b.test:80", redirect));
  await swarm.put(routedSpec("shop_web", "b.test:80", { ...redirect, "shoal.http.tls": "off" }));
  const hosts = take(leader, "n1").flatMap((message) => message.hosts);
  expect(hosts.findLast(({ name }) => name === "www.b.test")?.routes).toMatchObject([
    { target: { isHttps: false } },
  ]);
});
