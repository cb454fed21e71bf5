// Tests network creation and removal on a real store, including Docker's error messages and
// networks that stopping tasks still use.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { NetworkSpec } from "../../model/network.ts";
import type { Task } from "../../model/task.ts";
import { aNetwork, aNode, aStatus, aTask, aTaskSpec } from "../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { networkRemovalController } from "../allocator/network-removal.ts";
import { lookUp } from "../common/lookup.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testCluster, testDescription, testService, testServiceSpec } from "../testing/rows.ts";
import { createNetwork, removeNetwork } from "./networks.ts";

const spec = (over: Partial<NetworkSpec> = {}): NetworkSpec => ({
  ...aNetwork("x").spec,
  name: "net",
  subnet: null,
  ...over,
});

function setUp() {
  const store = createStore(controlFeatures);
  const clock = createTestClock();
  const proposer = createTestProposer(store, clock);
  const random = createTestRandom();
  proposer.commit([insertRow("clusters", testCluster())]);
  const create = (over: Partial<NetworkSpec> = {}) => {
    const { id, group } = createNetwork(store.view(), spec(over), random);
    proposer.commit(group);
    return store.view().table("networks").get(id) ?? expect.fail("the network is there");
  };
  const remove = (reference: string) =>
    proposer.commit(removeNetwork(store.view(), reference).group);
  return { store, clock, random, proposer, create, remove };
}

test.each<[string, Partial<NetworkSpec>, string]>([
  [
    "a range that is too large",
    { addressRange: "10.9.0.0/8" },
    "invalid ip-range 10.9.0.0/8: CIDR block is bigger than its parent subnet 10.9.0.0/16",
  ],
  [
    "a range elsewhere",
    { addressRange: "10.8.1.0/24" },
    "invalid ip-range 10.8.1.0/24: parent subnet 10.9.0.0/16 doesn't contain ip-range",
  ],
  [
    "a range with host bits",
    { addressRange: "10.9.1.7/24" },
    "invalid ip-range 10.9.1.7/24: it should be 10.9.1.0/24",
  ],
  [
    "a range that is none",
    { addressRange: "some" },
    "invalid ip-range some: invalid CIDR block notation",
  ],
  [
    "an auxiliary address elsewhere",
    { reservedAddresses: { r: "10.8.0.1" } },
    "invalid auxiliary address r: parent subnet 10.9.0.0/16 doesn't contain this address",
  ],
  [
    "an auxiliary address that is none",
    { reservedAddresses: { r: "x" } },
    "invalid auxiliary address r: invalid address",
  ],
  [
    "an auxiliary address that is the gateway",
    { gateway: "10.9.0.9", reservedAddresses: { r: "10.9.0.9" } },
    "invalid auxiliary address r: 10.9.0.9 is the gateway",
  ],
])("%s is rejected", (_what, over, words) => {
  const t = setUp();
  expect(() => t.create({ subnet: "10.9.0.0/16", ...over })).toThrow(words);
});

test("only one ingress network can exist, and it can be recreated after removal", () => {
  const t = setUp();
  const first = t.create({ name: "ingress", ingress: true });
  expect(() => t.create({ name: "mesh", ingress: true })).toThrow(
    `ingress network (${first.id}) is already present`,
  );
  const service = testService("web", testServiceSpec());
  const address = { networkId: first.id, address: "10.0.0.5", prefixLength: 24 };
  const endpoint = { ports: [], virtualAddresses: [address] };
  t.proposer.commit([insertRow("services", { ...service, endpoint })]);
  expect(() => t.remove("ingress")).toThrow(
    "ingress network cannot be removed because service web depends on it",
  );
  const row = t.store.view().table("services").get("web") ?? expect.fail("the service is there");
  t.proposer.commit([updateRow("services", row, { endpoint: null })]);
  t.remove("ingress");
  expect(t.create({ name: "mesh", ingress: true }).spec.name).toBe("mesh");
});

test("a removed network is hidden immediately, and its subnet and VNI are released after its last task stops", () => {
  const t = setUp();
  const network = t.create();
  const task = (): Task => t.store.view().table("tasks").get("t") ?? expect.fail("task t");
  const networks = [{ target: network.id, aliases: [] }];
  const attachment = { networkId: network.id, address: "10.0.0.5", prefixLength: 24 };
  t.proposer.commit([insertRow("services", testService("web", testServiceSpec()))]);
  t.proposer.commit([
    insertRow(
      "tasks",
      aTask("t", {
        serviceId: "web",
        nodeId: "n",
        status: aStatus({ state: "running" }),
        spec: aTaskSpec({ networks }),
        attachments: [{ ...attachment, mac: "02:42:0a:00:00:05", aliases: [] }],
      }),
    ),
  ]);
  expect(() => t.remove("net")).toThrow(`network ${network.id} is in use by task t`);
  t.proposer.commit([updateRow("tasks", task(), { desired: "remove" })]);
  t.remove("net");
  expect(() => lookUp(t.store.view(), "networks", network.id)).toThrow("not found");
  const another = t.create();
  expect([another.spec.name, another.vni === network.vni]).toEqual(["net", false]);
  const wakes = t.proposer
    .commit([updateRow("tasks", task(), { status: aStatus({ state: "shutdown" }) })])
    .changes.flatMap((one) => [...networkRemovalController.keysForChange(one, t.store.view())]);
  expect(wakes).toEqual([network.id]);
  const now = t.clock.now();
  const look = () =>
    networkRemovalController.reconcile(network.id, t.store.view(), now, t.random).groups;
  t.proposer.commit(...look());
  expect(t.store.view().table("networks").get(network.id)).toBeUndefined();
  expect(look()).toEqual([]);
});

test.each<[string, Partial<NetworkSpec>, (string | null | undefined)[], string | number]>([
  [
    "no node that can",
    {},
    ["it has no ESP"],
    "not supported by any node of this swarm: host reports that it has no ESP",
  ],
  ["one node that can", {}, ["it has no ESP", null], 1416],
  [
    "an earlier manager",
    {},
    [null, undefined],
    "is not supported by all managers; upgrade host first",
  ],
  ["the ingress network", { ingress: true }, [null], "is not supported for the ingress network"],
  [
    "an odd path",
    { driverOptions: { encrypted: "", "com.docker.network.driver.mtu": "1402" } },
    [null],
    1316,
  ],
])("an encrypted network with %s", (_, over, problems, expected) => {
  const { proposer, create } = setUp();
  for (const [at, encryptionProblem] of problems.entries()) {
    const description = testDescription(
      encryptionProblem === undefined ? {} : { encryptionProblem },
    );
    const manager = { raftId: `r${at}`, address: "192.0.2.1:2377" };
    const { meta: __, ...node } = aNode(`n${at}`, { state: "ready", manager, description });
    proposer.commit([insertRow("nodes", node)]);
  }
  const made = () => create({ driverOptions: { encrypted: "" }, ...over }).mtu;
  if (typeof expected === "number") expect(made()).toBe(expected);
  else expect(made).toThrow(expected);
});
