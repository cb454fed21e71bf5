import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { currentLevel, featureLevels } from "../model/feature-level.ts";
import type { NetworkSpec } from "../model/network.ts";
import { mtuOption } from "../model/network-options.ts";
import type { Node } from "../model/node.ts";
import { aDescription, aNetwork, aNode, instant } from "../model/testing/rows.ts";
import { insertRow, updateRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { mtuRaiseDelayMs, mtuWarnings, networkMtuController } from "./network-mtu.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { createTestRandom } from "./testing/random.ts";

/** Creates a swarm with the nodes `large` and `small`, and a network with an MTU of 1450. */
function setUp(spec: Partial<NetworkSpec> = {}) {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const describe = (hostname: string, underlayMtu: number, featureLevel: number = currentLevel) =>
    aDescription({ hostname, underlayMtu, featureLevel });
  proposer.commit([
    insertRow("nodes", aNode("large", { description: describe("large", 9001) })),
    insertRow("nodes", aNode("small", { description: describe("small", 1500) })),
    insertRow("networks", aNetwork("net", { spec: { ...aNetwork("net").spec, ...spec } })),
  ]);
  const change = (id: string, fields: Partial<Node>) => {
    const node = store.view().table("nodes").get(id) ?? expect.fail(id);
    proposer.commit([updateRow("nodes", node, fields)]);
  };
  /** Reconciles at `nowMs`, and returns the network's MTU. */
  const mtuAt = (nowMs: number) => {
    const decide = () =>
      networkMtuController.reconcile("mtu", store.view(), instant(nowMs), createTestRandom());
    for (const group of decide().groups) proposer.commit(group);
    const network = store.view().table("networks").get("net");
    expect(decide()).toEqual({ groups: [], requeueAt: network?.mtuRaiseAt ?? null });
    return network?.mtu;
  };
  const report = (id: string, mtu: number, level?: number) =>
    change(id, { description: describe(id, mtu, level) });
  return { change, report, mtuAt, warnings: () => mtuWarnings(store.view()) };
}

test.each<[string, Partial<NetworkSpec>, number, number, RegExp | null]>([
  ["a network", {}, 1400, 1350, null],
  ["the ingress network", { ingress: true }, 1280, 1230, null],
  ["an encrypted network", { driverOptions: { encrypted: "" } }, 1402, 1316, null],
  ["an MTU option", { driverOptions: { [mtuOption]: "1500" } }, 1400, 1450, /1400 or less/],
  ["an IPv6 network", { ipv6: { subnet: null, gateway: null } }, 1280, 1280, /raise the MTU/],
  ["a node with an unusable MTU", {}, 68, 526, /Node small has an MTU of 68, .*: net\./],
])("the MTU and the warnings with %s", (_, spec, underlayMtu, expected, warning) => {
  const { report, mtuAt, warnings } = setUp(spec);
  report("small", underlayMtu);
  expect(mtuAt(0)).toBe(expected);
  expect(warnings()).toEqual(warning === null ? [] : [expect.stringMatching(warning)]);
});

test("the MTU does not change until all nodes can apply it in place", () => {
  const { report, mtuAt, warnings } = setUp();
  report("large", 9001, featureLevels.secrets);
  report("small", 1400);
  expect([mtuAt(0), warnings()]).toEqual([1450, [expect.stringContaining("upgrade node large")]]);
  report("large", 9001);
  expect([mtuAt(0), warnings()]).toEqual([1350, []]);
});

test.each<[string, (swarm: ReturnType<typeof setUp>) => void]>([
  ["a node's MTU drops again", ({ report }) => report("small", 1400)],
  ["a node is down", ({ change }) => change("large", { state: "down" })],
])("the delay before the MTU is raised starts again if %s", (_, interrupt) => {
  const swarm = setUp();
  const { change, report, mtuAt } = swarm;
  report("small", 1400);
  expect(mtuAt(0)).toBe(1350);
  report("small", 9001);
  expect(mtuAt(0)).toBe(1350);
  interrupt(swarm);
  expect(mtuAt(mtuRaiseDelayMs)).toBe(1350);
  report("small", 9001);
  change("large", { state: "ready" });
  const times = [mtuRaiseDelayMs, 2 * mtuRaiseDelayMs - 1, 2 * mtuRaiseDelayMs];
  expect(times.map(mtuAt)).toEqual([1350, 1350, 1450]);
});
