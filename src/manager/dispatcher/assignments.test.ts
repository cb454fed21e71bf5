// Checks that applying the diffs sent to a node always yields its full assignments. The tests make
// random changes to a real store.
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { Network } from "../../model/network.ts";
import type { Service } from "../../model/service.ts";
import type { Attachment, Task } from "../../model/task.ts";
import type { TaskState } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { View } from "../../store/types.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { testNode, testService, testServiceSpec, testTask, testTaskSpec } from "../testing/rows.ts";
import {
  activeIngressNetwork,
  applyDiff,
  assignmentsFor,
  diffAssignments,
  emptyStale,
  type StaleParts,
} from "./assignments.ts";
import { touchedBy } from "./assignments-touched.ts";
import { SentPeers } from "./sent-peers.ts";

const notHeld = (): boolean => false;

/** Returns what a node has after its first assignments. */
function readAssignments(view: View, nodeId: string, peers = new SentPeers()) {
  const { sent, set } = assignmentsFor(view, nodeId, notHeld, peers);
  return { ...sent, peers: new Map(set.peers.map((peer) => [peer.key, peer])) };
}

const service: Pick<Service, "id" | "spec" | "specVersion"> = {
  id: "web",
  spec: testServiceSpec(),
  specVersion: 1,
};
const network = (id: string, number: number): Omit<Network, "meta"> => ({
  id,
  spec: {
    name: id,
    labels: {},
    driver: "overlay",
    driverOptions: {},
    internal: false,
    attachable: false,
    ingress: false,
    subnet: null,
    gateway: null,
    addressRange: null,
    reservedAddresses: {},
  },
  vni: 4096 + number,
  subnet: `10.0.${number}.0/24`,
  gateway: "10.0.0.1",
  mtu: 1450,
  cursor: "10.0.0.1",
  removed: false,
});
const attachment = (networkId: string, host: number): Attachment => ({
  networkId,
  address: `10.0.0.${host}`,
  prefixLength: 24,
  mac: `02:42:0a:00:00:${host.toString(16).padStart(2, "0")}`,
  aliases: [],
});
const inState = (state: TaskState): Task["status"] => ({
  ...testTask("x", service).status,
  state,
});

function setUp() {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  proposer.commit([
    insertRow("nodes", testNode("n1")),
    insertRow("nodes", testNode("n2")),
    insertRow("networks", network("net1", 0)),
    insertRow("networks", network("net2", 1)),
  ]);
  const task = (id: string): Task => {
    const found = store.view().table("tasks").get(id);
    if (found === undefined) throw new Error(`no task ${id}`);
    return found;
  };
  const put = (id: string, changed: Partial<Task>): void => {
    const old = store.view().table("tasks").get(id);
    proposer.commit([
      old === undefined
        ? insertRow("tasks", testTask(id, service, changed))
        : updateRow("tasks", old, changed),
    ]);
  };
  return { store, proposer, task, put };
}

describe("assignmentsFor", () => {
  test("gives a node its tasks, their networks and every endpoint on them", () => {
    const t = setUp();
    const attachments = [attachment("net1", 2)];
    t.put("a", { nodeId: "n1", status: inState("running"), attachments });
    t.put("b", { nodeId: "n2", status: inState("starting"), attachments: [attachment("net1", 3)] });
    t.put("c", { nodeId: "n2", status: inState("running"), attachments: [attachment("net2", 2)] });
    t.put("d", { nodeId: null, status: inState("pending"), attachments: [attachment("net1", 4)] });
    const { tasks, networks, peers } = readAssignments(t.store.view(), "n1");
    expect([...tasks.keys()]).toEqual(["a"]);
    expect([...networks.keys()]).toEqual(["net1"]);
    expect([...peers.values()].map(({ key, named }) => [key, named])).toEqual([
      ["net1/a", true],
      ["net1/b", false],
    ]);
    expect(peers.get("net1/a")?.containerName).toBe("web.1.a");
  });

  test("other nodes keep the ingress network until the last task of a removed service is gone", () => {
    const t = setUp();
    const ingress = network("ingress", 9);
    t.proposer.commit([
      insertRow("networks", { ...ingress, spec: { ...ingress.spec, ingress: true } }),
    ]);
    const attachments = [attachment("ingress", 2)];
    t.put("a", { nodeId: "n1", status: inState("running"), desired: "remove", attachments });
    expect([...readAssignments(t.store.view(), "n2").peers.keys()]).toEqual(["ingress/a"]);
    t.proposer.commit([removeRow("tasks", t.task("a"))]);
    expect([...readAssignments(t.store.view(), "n2").networks.keys()]).toEqual([]);
  });

  test.each<[string, Partial<Task>, string, boolean | null]>([
    ["running", { status: inState("running") }, "ready", true],
    ["told to stop", { status: inState("running"), desired: "shutdown" }, "ready", false],
    ["on a node that is down", { status: inState("running") }, "down", null],
    ["over", { status: inState("failed") }, "ready", null],
  ])("an endpoint that is %s", (_what, changed, state, named) => {
    const t = setUp();
    t.put("mine", {
      nodeId: "n1",
      status: inState("running"),
      attachments: [attachment("net1", 2)],
    });
    t.put("b", { nodeId: "n2", attachments: [attachment("net1", 3)], ...changed });
    const [node] = [...t.store.view().table("nodes").all()].filter(({ id }) => id === "n2");
    if (node !== undefined) {
      t.proposer.commit([updateRow("nodes", node, { state: state as "ready" | "down" })]);
    }
    const { peers } = readAssignments(t.store.view(), "n1");
    expect(peers.get("net1/b")?.named ?? null).toBe(named);
  });

  test("keeps an ended task until its row is deleted, but drops its networks", () => {
    const t = setUp();
    t.put("a", { nodeId: "n1", status: inState("failed"), attachments: [attachment("net1", 2)] });
    const { tasks, networks } = readAssignments(t.store.view(), "n1");
    expect([...tasks.keys()]).toEqual(["a"]);
    expect(networks.size).toBe(0);
  });

  test("allocating an address does not change any assignments", () => {
    const t = setUp();
    t.put("a", { nodeId: "n1", status: inState("running"), attachments: [attachment("net1", 2)] });
    const have = readAssignments(t.store.view(), "n1");
    const row = t.store.view().table("networks").get("net1");
    if (row === undefined) throw new Error("no network");
    const { changes } = t.proposer.commit([updateRow("networks", row, { cursor: "10.0.0.9" })]);
    const view = t.store.view();
    for (const one of changes) expect(touchedBy(one, view).networks).toEqual([]);
    const all = { ...emptyStale(), own: true };
    expect(diffAssignments(have, view, "n1", all, notHeld, new SentPeers())).toBeNull();
  });
});

const states = [
  "new",
  "pending",
  "assigned",
  "preparing",
  "running",
  "failed",
  "shutdown",
] as const;
const step = fc.oneof(
  fc.record({
    kind: fc.constant("task" as const),
    id: fc.constantFrom("a", "b", "c", "d"),
    nodeId: fc.constantFrom("n1", "n2", null),
    state: fc.constantFrom(...states),
    desired: fc.constantFrom("running", "shutdown", "remove"),
    networks: fc.subarray(["net1", "net2", "ingress"]),
  }),
  fc.record({ kind: fc.constant("drop" as const), id: fc.constantFrom("a", "b", "c", "d") }),
  fc.record({
    kind: fc.constant("node" as const),
    id: fc.constantFrom("n1", "n2"),
    state: fc.constantFrom("ready", "down"),
    address: fc.constantFrom("192.0.2.1", "192.0.2.2"),
    ingressAddress: fc.constantFrom("10.0.9.2", "10.0.9.3", null),
  }),
  fc.record({
    kind: fc.constant("service" as const),
    id: fc.constantFrom("s1", "s2"),
    networks: fc.subarray(["net1", "net2"]),
    published: fc.constantFrom(null, 80, 81),
  }),
  fc.record({ kind: fc.constant("no-service" as const), id: fc.constantFrom("s1", "s2") }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

function putService(t: ReturnType<typeof setUp>, one: Extract<Step, { kind: "service" }>): void {
  const old = t.store.view().table("services").get(one.id);
  // Give each service a different port, because two cannot publish the same one.
  const number = one.published === null ? 0 : one.published + (one.id === "s1" ? 0 : 100);
  const port = {
    name: "",
    protocol: "tcp" as const,
    target: 80,
    published: number,
    mode: "ingress" as const,
  };
  const ports = number === 0 ? [] : [port];
  const on = [...one.networks, ...(number === 0 ? [] : ["ingress"])];
  const virtualAddresses = on.map((networkId) => ({
    networkId,
    address: "10.0.0.99",
    prefixLength: 24,
  }));
  const networks = one.networks.map((target) => ({ target, aliases: [] }));
  const spec = testServiceSpec({ name: one.id, ports, task: testTaskSpec({ networks }) });
  const changed = { spec, endpoint: { ports, virtualAddresses } };
  t.proposer.commit([
    old === undefined
      ? insertRow("services", { ...testService(one.id, spec), ...changed })
      : updateRow("services", old, changed),
  ]);
}

function take(t: ReturnType<typeof setUp>, one: Step): void {
  const view = t.store.view();
  if (one.kind === "task") {
    const status = inState(one.state);
    const desired = one.desired as Task["desired"];
    const attachments = one.networks.map((id, index) => attachment(id, 2 + index));
    t.put(one.id, { nodeId: one.nodeId, status, desired, attachments });
  } else if (one.kind === "service") {
    putService(t, one);
  } else if (one.kind === "node") {
    const row = view.table("nodes").get(one.id);
    if (row === undefined || row.description === null) return;
    const description = { ...row.description, dataPathAddress: one.address };
    const state = one.state as "ready" | "down";
    const { ingressAddress } = one;
    t.proposer.commit([updateRow("nodes", row, { state, description, ingressAddress })]);
  } else {
    const table = one.kind === "drop" ? "tasks" : "services";
    const row = view.table(table).get(one.id);
    if (row === undefined) return;
    t.proposer.commit([{ table, kind: "remove", id: one.id, expect: row.meta.version }]);
  }
}

test("the parts that a change marks as stale cover all differences", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      const t = setUp();
      t.proposer.commit([
        insertRow("networks", {
          ...network("ingress", 9),
          spec: { ...network("ingress", 9).spec, ingress: true },
        }),
      ]);
      const ids = ["n1", "n2"];
      const peers = new SentPeers();
      const sent = new Map(ids.map((id) => [id, readAssignments(t.store.view(), id, peers)]));
      const stale = new Map<string, StaleParts>(ids.map((id) => [id, emptyStale()]));
      let ofAll: string | undefined;
      t.store.watch(({ changes }) => {
        const view = t.store.view();
        const touched = changes.map((one) => touchedBy(one, view));
        const now = activeIngressNetwork(view)?.id;
        for (const [id, one] of stale) {
          if (now !== ofAll || touched.some(({ nodes }) => nodes.includes(id))) one.own = true;
          for (const { table, id: row, networkIds } of touched.flatMap(
            ({ endpoints }) => endpoints,
          )) {
            if (table === "services") one.services.add(row);
            else for (const networkId of networkIds) peers.markStale(networkId, table, row);
          }
        }
        ofAll = now;
      });
      for (const one of steps) {
        take(t, one);
        const now = t.store.view();
        peers.refresh(now);
        for (const [id, have] of sent) {
          const diff = diffAssignments(
            have,
            now,
            id,
            stale.get(id) ?? emptyStale(),
            notHeld,
            peers,
          );
          if (diff !== null) applyDiff(have, diff);
          for (const key of diff?.remove.peers ?? []) have.peers.delete(key);
          for (const peer of diff?.put.peers ?? []) have.peers.set(peer.key, peer);
          stale.set(id, emptyStale());
          expect(have).toEqual(readAssignments(now, id));
        }
      }
    }),
    { numRuns: 300 },
  );
});
