import { expect, test } from "vitest";
import { findHttpNetwork, findProxyTask } from "../../../manager/common/proxy-network.ts";
import { removeNetwork } from "../../../manager/control/networks.ts";
import { testTaskSpec } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Task } from "../../../model/task.ts";
import { aNetwork } from "../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { RouteFixture, routedSpec } from "./testing/route-fixture.ts";

const web = routedSpec("web", "a.test:80");
const listProxies = ({ view }: RouteFixture) =>
  [...view.table("nodes").all()].flatMap(({ id }) => findProxyTask(view, id) ?? []);
const listEntries = (swarm: RouteFixture) =>
  listProxies(swarm)
    .map(({ nodeId }) => nodeId)
    .sort();

test("the proxies start with the first route, and end with the last one", async () => {
  const swarm = new RouteFixture();
  await swarm.put(routedSpec("plain", null));
  expect([findHttpNetwork(swarm.view), listEntries(swarm)]).toEqual([undefined, []]);
  await swarm.put(web);
  const network = findHttpNetwork(swarm.view);
  expect(network?.spec).toMatchObject({
    name: "shoal-http",
    internal: true,
    subnet: "10.255.224.0/19",
  });
  const tasks = [...listProxies(swarm), ...swarm.cluster.running(swarm.service("web").id)];
  expect(tasks.map(({ attachments }) => attachments.at(-1)?.networkId)).toEqual(
    Array(3).fill(network?.id),
  );
  expect(new Set(tasks.map(({ attachments }) => attachments.at(-1)?.address)).size).toBe(3);
  expect(() => removeNetwork(swarm.view, "shoal-http")).toThrow("in use by the HTTP proxy");
  await swarm.remove("web");
  expect(listEntries(swarm)).toEqual([]);
  swarm.commit(removeNetwork(swarm.view, "shoal-http").group);
  await swarm.put(web);
  expect(listEntries(swarm)).toEqual(["n1", "n2"]);
});

test("the settings and the release of a node decide whether it is an entry node", async () => {
  const swarm = new RouteFixture();
  await swarm.configure({ mode: "on" });
  swarm.addNode("n3");
  swarm.addNode("old", featureLevels.http - 1);
  await swarm.settle();
  expect(listEntries(swarm)).toEqual(["n1", "n2", "n3"]);
  const kept = findProxyTask(swarm.view, "n2")?.id;
  await swarm.configure({ constraints: ["node.hostname!=n1"] });
  expect([listEntries(swarm), findProxyTask(swarm.view, "n2")?.id]).toEqual([["n2", "n3"], kept]);
  await swarm.configure({ mode: "off" });
  expect(listEntries(swarm)).toEqual([]);
});

test("a drained node keeps its proxy, and one that was down for long gets a new one", async () => {
  const swarm = new RouteFixture();
  await swarm.put(web);
  const { cluster } = swarm;
  const [first, second] = listProxies(swarm) as [Task, Task];
  cluster.setNode("n1", { spec: { ...cluster.node("n1").spec, availability: "drain" } });
  cluster.setNode("n2", { state: "down" });
  swarm.commit([updateRow("tasks", second, { status: { ...second.status, state: "orphaned" } })]);
  await swarm.settle();
  expect(listProxies(swarm)).toMatchObject([{ id: first.id, desired: "running" }]);
  cluster.setNode("n2", { state: "ready" });
  await swarm.settle();
  expect(listEntries(swarm)).toEqual(["n1", "n2"]);
  expect([...swarm.view.table("tasks").by("http-proxy", "n2")]).toHaveLength(1);
});

test("all of 250 nodes get a proxy", async () => {
  const swarm = new RouteFixture();
  for (let number = 3; number <= 250; number++) swarm.addNode(`n${number}`);
  await swarm.configure({ mode: "on" });
  expect(new Set(listProxies(swarm).map(({ attachments }) => attachments[0]?.address)).size).toBe(
    250,
  );
});

test("a user's network named shoal-http is left alone, and no service can name the real one", async () => {
  const swarm = new RouteFixture();
  const own = aNetwork("own");
  swarm.commit([insertRow("networks", { ...own, spec: { ...own.spec, name: "shoal-http" } })]);
  await swarm.put(web);
  const task = testTaskSpec({ networks: [{ target: "shoal-http-2", aliases: [] }] });
  expect(() => swarm.decide({ ...routedSpec("other", null), task })).toThrow(
    "cannot be attached to network shoal-http-2",
  );
});
