import { expect, test } from "vitest";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { createTestProposer } from "../../../manager/testing/proposer.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { currentLevel, featureLevels } from "../../../model/feature-level.ts";
import type { MeshPhase, MeshStatus } from "../../../model/mesh.ts";
import type { Node, NodeDescription } from "../../../model/node.ts";
import {
  aCluster,
  aDescription,
  aNetwork,
  aNode,
  aTask,
  instant,
} from "../../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import { reachableAt } from "../model/addresses.ts";
import { isMeshStatus } from "../model/reported-status.ts";
import { checkMeshJoin, checkMeshSwitch } from "./checks.ts";
import { meshController } from "./controller.ts";
import { describeMesh, meshWarnings } from "./progress.ts";

const ids = ["m", "w"];

/** Creates a swarm with the manager `m` and the worker `w`. */
function setUp() {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const view = () => store.view();
  const node = (id: string) => view().table("nodes").get(id) ?? expect.fail(id);
  const describe = (hostname: string) => aDescription({ hostname, featureLevel: currentLevel });
  proposer.commit([
    insertRow("clusters", aCluster()),
    insertRow(
      "nodes",
      aNode("m", {
        description: describe("m"),
        manager: { raftId: "r", address: "192.0.2.1:2377" },
      }),
    ),
    insertRow("nodes", aNode("w", { description: describe("w") })),
  ]);
  const settle = () => {
    for (let pass = 0; pass < 20; pass++) {
      const { groups } = meshController.reconcile("mesh", view(), instant(0), createTestRandom());
      if (groups.length === 0) return describeMesh(view()).Phase;
      proposer.commit(...groups);
    }
    return expect.fail("the controller does not converge");
  };
  const change = (
    id: string,
    fields: Partial<Node>,
    description: Partial<NodeDescription> = {},
  ) => {
    const before = node(id).description ?? expect.fail(id);
    proposer.commit([
      updateRow("nodes", node(id), { ...fields, description: { ...before, ...description } }),
    ]);
    return settle();
  };
  const report = (id: string, phase: MeshPhase | null, more: Partial<MeshStatus> = {}) =>
    change(
      id,
      {},
      { mesh: { keys: [`key-${id}`], port: 2377, endpoints: [], phase, reachedCount: 1, ...more } },
    );
  const request = (state: string) => {
    const spec = { ...requireCluster(view()).spec, labels: { "shoal.mesh": state } };
    checkMeshSwitch(view(), spec);
    proposer.commit([updateRow("clusters", requireCluster(view()), { spec })]);
    return settle();
  };
  const switchOn = () => {
    request("on");
    for (const phase of ["prepare", "send", "on"] as const) for (const id of ids) report(id, phase);
  };
  return { proposer, view, node, settle, change, report, request, switchOn };
}

test("each phase waits for all nodes, on the way up and on the way down", () => {
  const { view, node, report, request } = setUp();
  expect(request("on")).toBe("prepare");
  report("m", "prepare");
  expect(report("w", "prepare", { reachedCount: 0 })).toBe("prepare");
  expect(describeMesh(view()).Waiting).toEqual(["node w is finding its paths"]);
  expect(reachableAt(node("w"))).toBe(node("w").clusterAddress);
  expect(report("w", "prepare")).toBe("send");
  expect(reachableAt(node("w"))).toBe("247.0.0.2:2377");
  expect(ids.map((id) => report(id, "send"))).toEqual(["send", "on"]);
  for (const id of ids) report(id, "on");
  expect([describeMesh(view()).Waiting, meshWarnings(view())]).toEqual([[], []]);
  expect(ids.map((id) => node(id).mesh?.relay)).toEqual([1, 0]);

  expect(request("off")).toBe("send");
  expect(ids.map((id) => report(id, "send"))).toEqual(["send", "prepare"]);
  expect(ids.map((id) => report(id, "prepare"))).toEqual(["prepare", "off"]);
  expect(ids.map((id) => node(id).mesh)).toEqual([null, null]);
});

test.each(["off", "remove"])(
  "a node that fails during the switch is named, and the remedy is: %s",
  (way) => {
    const { proposer, view, node, settle, change, report, request } = setUp();
    request("on");
    report("m", "prepare", { reachedCount: 0 });
    change("w", { state: "down" });
    expect(describeMesh(view()).Waiting).toEqual(["node w is down; start it or remove it"]);
    expect(meshWarnings(view()).join()).toContain('run "shoal swarm update --mesh off"');
    if (way === "remove") proposer.commit([removeRow("nodes", node("w"))]);
    expect(way === "off" ? request("off") : settle()).toBe(way === "off" ? "off" : "send");
  },
);

test("a new key waits for stopped daemons, unless the old one is lost, and is never another node's", () => {
  const { node, change, report, switchOn } = setUp();
  switchOn();
  change("m", { state: "disconnected" });
  report("w", "on", { keys: ["second", "key-w"] });
  expect(node("w").mesh?.key).toBe("key-w");
  report("w", "on", { keys: ["third"] });
  expect(node("w").mesh?.key).toBe("third");
  report("w", "on", { keys: ["fourth", "third"] });
  change("m", { state: "ready" });
  expect(node("w").mesh?.key).toBe("fourth");
  report("w", "on", { keys: ["key-m"] });
  expect(node("w").mesh).toMatchObject({ key: "fourth", address: "247.0.0.2" });
});

test("relays follow promotions and demotions", () => {
  const { node, change, switchOn } = setUp();
  switchOn();
  change("w", { manager: { raftId: "s", address: "192.0.2.2:2377" } });
  change("m", { manager: null });
  expect(ids.map((id) => node(id).mesh?.relay)).toEqual([0, 2]);
});

test.each<[string, Partial<Node>, Partial<NodeDescription>, string]>([
  ["on", { state: "down" }, {}, "node w is down"],
  ["on", {}, { featureLevel: featureLevels.operations }, "node w runs an earlier release"],
  ["on", {}, { routes: ["247.0.3.0/24"] }, "has a route to 247.0.3.0/24"],
  ["off", { state: "disconnected" }, {}, "node w is disconnected"],
  ["off", {}, { dataPathAddress: "2001:db8::2" }, "only the mesh works over IPv6"],
  ["off", {}, { encryptionProblem: "no ESP" }, "uses the encrypted network vault"],
])("switching %s is refused for %j %j", (state, fields, description, message) => {
  const { proposer, change, request, switchOn } = setUp();
  const spec = { ...aNetwork("vault").spec, name: "vault", driverOptions: { encrypted: "" } };
  const attachment = {
    networkId: "vault",
    address: "10.0.1.2",
    prefixLength: 24,
    mac: "",
    aliases: [],
  };
  proposer.commit([
    insertRow("networks", aNetwork("vault", { spec })),
    insertRow("tasks", aTask("t", { nodeId: "w", attachments: [attachment] })),
  ]);
  if (state === "off") switchOn();
  change("w", fields, description);
  expect(() => request(state)).toThrow(message);
});

test("a node of an earlier release joins only a swarm without the mesh", () => {
  const { view, switchOn } = setUp();
  checkMeshJoin(view(), undefined);
  switchOn();
  checkMeshJoin(view(), currentLevel);
  expect(() => checkMeshJoin(view(), featureLevels.operations)).toThrow("upgrade this node first");
});

test.each<[object, boolean]>([
  [{}, true],
  [{ keys: ["short"] }, false],
  [{ keys: "a".repeat(64) }, false],
  [{ endpoints: ["example.com:2377"] }, false],
  [{ endpoints: ["192.0.2.1:2377\nremove=true"] }, false],
  [{ endpoints: ["247.0.0.1:2377"] }, false],
  [{ port: 0 }, false],
  [{ phase: "later" }, false],
])("a status with %j is valid: %s", (fields, isValid) => {
  const endpoints = ["192.0.2.1:2377", "[2001:db8::1]:2377"];
  expect(
    isMeshStatus({ keys: ["a".repeat(64)], port: 2377, endpoints, phase: null, ...fields }),
  ).toBe(isValid);
});
