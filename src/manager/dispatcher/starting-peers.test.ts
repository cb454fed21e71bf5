/** The starting tasks of a Compose project, from the leader's rows to a node's network plan. */

import { expect, test } from "vitest";
import { projectLabel } from "../../model/image.ts";
import type { Task } from "../../model/task.ts";
import { aNetwork, aNode, aStatus, aTask } from "../../model/testing/rows.ts";
import { backendsByService } from "../../overlay-net/plan/backends.ts";
import { buildOverlayZone } from "../../overlay-net/plan/names.ts";
import { planNetworks } from "../../overlay-net/plan/plan.ts";
import { insertRow } from "../../store/actions.ts";
import type { Change } from "../../store/types.ts";
import type { ServiceEndpoint } from "../../wire/session.ts";
import { createClusterFixture } from "../testing/cluster-fixture.ts";
import { taskPeers } from "./assignments-peers.ts";
import { touchedBy } from "./assignments-touched.ts";

const network = aNetwork("net", { vni: 4097 });
const ingress = aNetwork("ingress", { spec: { ...network.spec, name: "ingress", ingress: true } });
const stackLabels = { "com.docker.stack.namespace": "shop" };
const endpoint: ServiceEndpoint = {
  key: "web",
  serviceName: "web",
  virtualAddresses: [{ networkId: "net", address: "10.0.1.200", aliases: [] }],
  ingressPorts: [],
};
const attach = (networkId: string, digit: number) => ({
  networkId,
  address: `10.0.1.${digit}`,
  prefixLength: 24,
  mac: `02:42:0a:00:01:0${digit}`,
  aliases: [],
});

function task(digit: number, state: Task["status"]["state"], changes: Partial<Task> = {}): Task {
  return aTask(`t${digit}`, {
    serviceId: "web",
    serviceName: "web",
    serviceLabels: { ...stackLabels, [projectLabel]: "shop" },
    nodeId: "n1",
    desired: "running",
    status: aStatus({ state }),
    attachments: [attach("net", digit), attach("ingress", digit)],
    ...changes,
  });
}

function readView() {
  const { proposer, store } = createClusterFixture([]);
  proposer.commit([insertRow("nodes", aNode("n1")), insertRow("networks", ingress)]);
  return store.view();
}

const starting = task(2, "starting");

test.each([
  ["starting tasks", [starting, task(3, "starting")], ["10.0.1.2", "10.0.1.3"]],
  ["a healthy task", [starting, task(3, "running")], ["10.0.1.3"]],
  ["a task that has not started", [task(2, "ready")], []],
  ["a task that must stop", [task(2, "starting", { desired: "shutdown" })], []],
  ["a canary", [task(2, "starting", { isCanary: true })], []],
  ["a task of a stack file", [task(2, "starting", { serviceLabels: stackLabels })], []],
])("the name of a service with %s leads to the right addresses", (_, tasks, addresses) => {
  const view = readView();
  const peers = tasks.flatMap((one) => taskPeers(one, view));
  const { records } = buildOverlayZone(network, peers, [], (id) => id);
  expect(records.find(({ name }) => name === "web")?.addresses ?? []).toEqual(addresses);
  const { sandboxes } = planNetworks({
    nodeId: "n1",
    localAddress: "192.0.2.1",
    dataPathPort: 4789,
    networks: [network],
    peers,
    endpoints: [endpoint],
    locals: [],
    users: [
      {
        id: "client",
        containerId: "abcdef0123456789",
        attachments: [attach("net", 9)],
        hostPorts: [],
      },
    ],
  });
  expect(sandboxes.get("ov-001001")?.services.get("10.0.1.200")).toEqual(addresses);
});

test("published ports and routes do not lead to a starting task", () => {
  const peers = taskPeers(starting, readView());
  expect(peers.map(({ isStarting }) => isStarting)).toEqual([true, undefined]);
  expect(backendsByService(peers).size).toBe(0);
});

test("the nodes of a network learn that a task is starting", () => {
  const change = { table: "tasks", before: task(2, "ready"), after: starting } as Change;
  expect(touchedBy(change, readView()).endpoints).toHaveLength(1);
});
