/**
 * Tests how ports and virtual IPs are allocated, kept and released on a real store, and which tasks
 * wait for them.
 */
import { describe, expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { aNetwork, aTask, aTaskSpec, instant } from "../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup, Committed, Store } from "../../store/types.ts";
import { testNode, testService, testServiceSpec } from "../testing/rows.ts";
import { allocatorController } from "./allocator.ts";
import { nodeAddressController } from "./node-addresses.ts";

const now = instant(5_000);
const random = {
  below: (): number => expect.fail("the allocator needs no chance"),
  id: (): string => expect.fail("the allocator needs no chance"),
};

function commit(store: Store, ...groups: ActionGroup[]): Committed {
  return store.apply(store.view().index + 1, { proposalId: "p", at: now, groups });
}
/** Runs the controllers and commits their changes until nothing is left to do. */
function settle(store: Store): void {
  for (let rounds = 0; rounds < 20; rounds++) {
    const groups = [allocatorController, nodeAddressController].flatMap(
      (controller) => controller.reconcile("any", store.view(), now, random).groups,
    );
    if (groups.length === 0) return;
    commit(store, ...groups);
  }
  expect.fail("the allocator comes to rest");
}
/** Creates a network with room for five endpoints. */
function small(id: string, third: number, ingress = false): Network {
  const numbers = { vni: 4096 + third, subnet: `10.0.${third}.0/29`, gateway: `10.0.${third}.1` };
  const network = aNetwork(id, { ...numbers, cursor: `10.0.${third}.1` });
  return { ...network, spec: { ...network.spec, name: id, ingress } };
}
function port(over: Partial<PublishedPort> = {}): PublishedPort {
  return { name: "", protocol: "tcp", target: 80, published: 0, mode: "ingress", ...over };
}
function on(...targets: string[]): Partial<ServiceSpec> {
  return { task: aTaskSpec({ networks: targets.map((target) => ({ target, aliases: [] })) }) };
}
function setUp(): Store {
  const store = createStore(controlFeatures);
  commit(store, [
    insertRow("networks", small("ingress", 0, true)),
    insertRow("networks", small("x", 1)),
  ]);
  return store;
}
function create(store: Store, id: string, spec: Partial<ServiceSpec>): void {
  const full = testServiceSpec({ name: id, ...spec });
  const { results } = commit(store, [insertRow("services", testService(id, full))]);
  expect(results).toEqual([{ ok: true }]);
}
function service(store: Store, id: string): Service {
  return store.view().table("services").get(id) ?? expect.fail(`service ${id} is there`);
}
function addressesOf(store: Store, id: string): readonly string[] {
  const { endpoint } = service(store, id);
  return (endpoint?.virtualAddresses ?? []).map((one) => `${one.networkId} ${one.address}`);
}
function portsOf(store: Store, id: string): readonly number[] {
  return (service(store, id).endpoint?.ports ?? []).map(({ published }) => published);
}

describe("a virtual address", () => {
  test.each<[string, Partial<ServiceSpec>, string[]]>([
    ["on each network of the tasks", on("x"), ["x 10.0.1.2"]],
    [
      "first on the ingress network",
      { ...on("x"), ports: [port()] },
      ["ingress 10.0.0.2", "x 10.0.1.2"],
    ],
    ["not with dnsrr", { ...on("x"), endpointMode: "dnsrr" }, []],
    ["not for ports in host mode", { ports: [port({ mode: "host" })] }, []],
    ["not on the node's own networks", on("host"), []],
  ])("%s", (_what, spec, expected) => {
    const store = setUp();
    create(store, "web", spec);
    settle(store);
    expect(addressesOf(store, "web")).toEqual(expected);
  });

  test("is kept while the service uses the network, and released when the network or service is removed", () => {
    const store = setUp();
    commit(store, [insertRow("networks", small("y", 2))]);
    create(store, "web", on("x", "y"));
    settle(store);
    const before = service(store, "web");
    const spec = { ...before.spec, ...on("y") };
    commit(store, [updateRow("services", before, { spec })]);
    settle(store);
    expect(addressesOf(store, "web")).toEqual(["y 10.0.2.2"]);
    expect([...store.view().table("services").by("network", "x")]).toEqual([]);
  });
});

describe("a port", () => {
  test("without a number is allocated from 30000, skips host-mode ports, and stays stable", () => {
    const store = setUp();
    create(store, "host", { ports: [port({ mode: "host", published: 30_000 })] });
    create(store, "a", { ports: [port(), port({ target: 81 }), port({ protocol: "udp" })] });
    create(store, "b", { ports: [port()] });
    settle(store);
    expect(portsOf(store, "a")).toEqual([30_001, 30_002, 30_000]);
    expect(portsOf(store, "b")).toEqual([30_003]);
    const row = service(store, "a");
    const ports = [port({ target: 81 }), port({ target: 82 }), port()];
    commit(store, [updateRow("services", row, { spec: { ...row.spec, ports } })]);
    settle(store);
    expect(portsOf(store, "a")).toEqual([30_002, 30_004, 30_001]);
  });

  test("that another service uses blocks the tasks with a reason until it is released", () => {
    const store = setUp();
    create(store, "a", { ports: [port({ published: 80 })] });
    settle(store);
    create(store, "b", { ports: [port({ published: 80 })] });
    commit(store, [insertRow("tasks", aTask("t", { serviceId: "b" }))]);
    settle(store);
    const task = () => store.view().table("tasks").get("t");
    expect(task()?.status).toMatchObject({
      state: "new",
      error: "port '80' is already in use by service 'a' (a) as an ingress port",
    });
    const { meta } = service(store, "a");
    const gone = commit(store, [
      { table: "services", kind: "remove", id: "a", expect: meta.version },
    ]);
    const wakes = gone.changes.flatMap((one) => [
      ...allocatorController.keysForChange(one, store.view()),
    ]);
    expect(wakes).not.toEqual([]);
    settle(store);
    expect(task()?.status).toMatchObject({ state: "pending", error: null });
    expect(task()?.attachments.map(({ networkId }) => networkId)).toEqual(["ingress"]);
  });
});

test("a task of a service with ingress ports has the ingress network first", () => {
  const store = setUp();
  create(store, "web", { ...on("x"), ports: [port()] });
  commit(store, [
    insertRow("tasks", aTask("t", { serviceId: "web", spec: service(store, "web").spec.task })),
  ]);
  settle(store);
  const { attachments } = store.view().table("tasks").get("t") ?? expect.fail("the task is there");
  expect(attachments.map(({ networkId, address }) => `${networkId} ${address}`)).toEqual([
    "ingress 10.0.0.3",
    "x 10.0.1.3",
  ]);
});

describe("a node's ingress address", () => {
  test("is unique on the ingress network and is released when the node is removed", () => {
    const store = setUp();
    for (const id of ["a", "b"]) commit(store, [insertRow("nodes", testNode(id))]);
    create(store, "web", { ports: [port()] });
    settle(store);
    const nodes = () => [...store.view().table("nodes").all()].map((node) => node.ingressAddress);
    const all = [...nodes(), service(store, "web").endpoint?.virtualAddresses[0]?.address];
    expect(new Set(all)).toEqual(new Set(["10.0.0.2", "10.0.0.3", "10.0.0.4"]));
    const { meta } = store.view().table("nodes").get("a") ?? expect.fail("node a is there");
    commit(store, [{ table: "nodes", kind: "remove", id: "a", expect: meta.version }]);
    for (const id of ["c", "d", "e"]) commit(store, [insertRow("nodes", testNode(id))]);
    settle(store);
    expect(new Set(nodes()).size).toBe(4);
    expect(nodes()).not.toContain(null);
  });

  test("is released with the network and allocated again on a new one", () => {
    const store = setUp();
    commit(store, [insertRow("nodes", testNode("a"))]);
    settle(store);
    const { meta } = store.view().table("networks").get("ingress") ?? expect.fail("ingress");
    commit(store, [{ table: "networks", kind: "remove", id: "ingress", expect: meta.version }]);
    settle(store);
    expect(store.view().table("nodes").get("a")?.ingressAddress).toBeNull();
    commit(store, [insertRow("networks", small("mesh", 7, true))]);
    settle(store);
    expect(store.view().table("nodes").get("a")?.ingressAddress).toBe("10.0.7.2");
  });
});
