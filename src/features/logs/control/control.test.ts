import { expect, test } from "vitest";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { updateCluster } from "../../../manager/control/swarm.ts";
import { setUp } from "../../../manager/testing/dispatcher-fixture.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { validateLabelValues } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { updateRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";
import { createUser, findUser, updateUser } from "../../access/control/users.ts";
import { stackLabel, type UserSpec } from "../../access/model/user.ts";
import { RouteFixture, routedSpec } from "../../http/control/testing/route-fixture.ts";
import { createTaskFilter } from "../model/selector.ts";
import type { LoggedTask } from "../model/task-log.ts";
import { planLogAssignments } from "./assignments.ts";
import { selectLogs } from "./selection.ts";

function setLabels(view: View, labels: Labels) {
  const cluster = requireCluster(view);
  return [updateRow("clusters", cluster, { spec: { ...cluster.spec, labels } })];
}

test("each node's partner is the next one that is up, current and selected", () => {
  const swarm = new RouteFixture();
  swarm.addNode("n3");
  swarm.addNode("n4", featureLevels.http);
  const listPartners = () =>
    ["n1", "n2", "n3"].map((id) => planLogAssignments(swarm.view)(id).partner?.nodeId);
  expect(listPartners()).toEqual([undefined, undefined, undefined]);
  swarm.commit(setLabels(swarm.view, { "shoal.logs.copies": "2" }));
  expect(listPartners()).toEqual(["n2", "n3", "n1"]);
  swarm.cluster.setNode("n2", { state: "down" });
  expect(listPartners()).toEqual(["n3", "n3", "n1"]);
  const partners = { "shoal.logs.copies": "2", "shoal.logs.partners": "node.hostname==n1" };
  swarm.commit(setLabels(swarm.view, partners));
  expect(listPartners()).toEqual([undefined, "n1", "n1"]);
  expect(planLogAssignments(swarm.view)("n1").origins).toEqual(["n2", "n3", "n4"]);
});

test("a node gets the settings with its session, and again when they change", async () => {
  const { connect, proposer, store, clock } = setUp();
  const { sent } = connect("n1");
  proposer.commit(setLabels(store.view(), { "shoal.logs.space": "1.5g" }));
  await clock.advance(100);
  const assignments = sent.flatMap((message) =>
    message.kind === "logs" ? message.assignment : [],
  );
  expect(assignments.map(({ spaceBytes }) => spaceBytes)).toEqual([1.5 * 1024 ** 3]);
  expect(connect("n2").sent).toContainEqual(expect.objectContaining({ logs: assignments[0] }));
});

test("a new retention in plain minutes is refused, and a stored one stays valid", () => {
  const swarm = new RouteFixture();
  const update = (retention: string) => () => {
    const { meta, spec } = requireCluster(swarm.view);
    const labels = { "shoal.logs.retention": retention };
    const rotate = { workerToken: false, managerToken: false, unlockKey: false };
    updateCluster(swarm.view, meta.version, { ...spec, labels }, rotate, createTestRandom(1), null);
  };
  expect(update("6m")).toThrow("for 6 months write 180d, and for minutes write 6m0s");
  for (const text of ["180d", "6m0s", "1h6m", "0m"]) expect(update(text)).not.toThrow();
  swarm.commit(setLabels(swarm.view, { "shoal.logs.retention": "6m" }));
  expect(update("6m")).not.toThrow();
});

test("a host name also selects the logs that its node wrote under an earlier ID", () => {
  const scope = { stack: null, services: [], task: null, node: "n1" };
  const { selector } = selectLogs(new RouteFixture().view, null, scope);
  const isSelected = createTaskFilter({ ...selector, node: "new" });
  const task = { nodeId: "old", nodeName: "n1" } as LoggedTask;
  expect([task, { ...task, nodeName: "n2" }].map(isSelected)).toEqual([true, false]);
});

test.each([
  ["copies", "3"],
  ["space", "10k"],
  ["space", "-1g"],
  ["retention", "7"],
  ["partners", "manager"],
])("shoal.logs.%s=%s is refused", (name, value) => {
  expect(() => validateLabelValues("swarm", { [`shoal.logs.${name}`]: value })).toThrow("expected");
});

test("a user reads an existing service by its stack, and a removed one by the time of the grant", async () => {
  const swarm = new RouteFixture();
  const { clock } = swarm.cluster;
  const lists = { shares: [], ports: [], grants: [] };
  const spec: UserSpec = { name: "ana", role: "operator", stacks: ["blog"], ...lists };
  const authority = { certificatePem: "", keyPem: "", hosts: [] };
  swarm.commit(createUser(swarm.view, spec, authority, createTestRandom()).group);
  const earlyMs = clock.now();
  await swarm.put(routedSpec("shop_web", null, { [stackLabel]: "shop" }));
  await swarm.put(routedSpec("moved", null, { [stackLabel]: "wiki" }));
  const { version } = findUser(swarm.view, "ana").meta;
  const user = { ...spec, stacks: ["blog", "sh*"] };
  swarm.commit(updateUser(swarm.view, "ana", version, user, clock.now()));

  const scope = { stack: null, services: [], task: null, node: null };
  const isSelected = createTaskFilter(selectLogs(swarm.view, user, scope).selector);
  const names = {
    id: "t",
    clusterId: "c",
    serviceName: "web",
    slot: 1,
    nodeId: "n1",
    nodeName: "",
  };
  const mayRead = (serviceId: string, stack: string, createdAtMs: number) =>
    isSelected({ ...names, serviceId, stack, createdAtMs });
  expect(mayRead(swarm.service("shop_web").id, "shop", earlyMs)).toBe(true);
  expect(mayRead("removed", "shop", earlyMs)).toBe(false);
  expect(mayRead("removed", "shop", clock.now())).toBe(true);
  expect(mayRead("removed", "blog", earlyMs)).toBe(true);
  expect(mayRead("removed", "blog", earlyMs - 1)).toBe(false);
  expect(mayRead("removed", "", clock.now())).toBe(false);
  expect(mayRead(swarm.service("moved").id, "blog", clock.now())).toBe(false);
  expect(() => selectLogs(swarm.view, user, { ...scope, stack: "wiki" })).toThrow("denied");
});
