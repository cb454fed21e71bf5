import { expect, test } from "vitest";
import type { Labels } from "../../model/stored.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import { planNetworks } from "./plan.ts";
import { planPolicy } from "./policy.ts";

const own = aNetwork("own", { vni: 4097, subnet: "10.0.0.0/24", gateway: "10.0.0.1" });
const plain = aNetwork("http");
const http = { ...plain, spec: { ...plain.spec, labels: { "shoal.policy": "http" } } };

function aPeer(networkId: string, serviceId: string, address: string): NetworkPeer {
  const names = { serviceName: serviceId, hostname: "", containerName: "", aliases: [] };
  const place = { nodeId: "n2", nodeAddress: "192.0.2.2", address, mac: "02:42:00:00:00:02" };
  return { key: address, networkId, taskId: address, serviceId, named: true, ...names, ...place };
}

/** Plans the filters of a node whose task is on both networks. */
function plan(serviceLabels: Labels, peers: readonly NetworkPeer[], allowFrom?: string) {
  const attachments = [own, http].map(({ id: networkId }, index) => ({
    networkId,
    address: `10.0.${index}.5`,
    prefixLength: 24,
    mac: `02:42:0a:00:0${index}:05`,
    aliases: [],
  }));
  const input = {
    nodeId: "n1",
    localAddress: "192.0.2.1",
    dataPathPort: 4789,
    networks: [own, http],
    peers,
    endpoints: [],
    locals: [],
    users: [{ id: "t1", containerId: "c1", attachments, hostPorts: [] }],
  };
  const policy = allowFrom === undefined ? {} : { allowFrom };
  const tasks = [{ id: "t1", serviceId: "web", serviceName: "web", serviceLabels, policy }];
  const ops = planPolicy({ ...input, tasks }, planNetworks(input));
  const filters = ops.flatMap((op) => (op.op === "policy-put" ? op.interfaces : []));
  const findFilter = (address: string) =>
    filters.find(({ addresses }) => addresses.includes(address));
  return {
    kinds: ops.map(({ op }) => op),
    own: findFilter("10.0.0.5"),
    http: findFilter("10.0.1.5"),
  };
}

const routes = { "shoal.http": "a.test:81, a.test/x:80" };
const peers = [
  aPeer("http", "", "10.0.1.2"),
  aPeer("http", "other", "10.0.1.3"),
  aPeer("own", "", "10.0.0.4"),
];
const onlyProxy = {
  openPorts: [],
  clients: [
    { addresses: ["10.0.1.2"], ports: [80, 81].map((port) => ({ protocol: "tcp", port })) },
  ],
};

test("only the proxies reach a task on their network, and only on the ports of its routes", () => {
  expect(plan(routes, peers)).toMatchObject({
    kinds: ["tunnel-guard-put", "source-guard-put", "policy-put"],
    own: undefined,
    http: onlyProxy,
  });
});

test("shoal.allow-from neither admits a service to that network nor excludes the proxies", () => {
  expect(plan(routes, peers, "other")).toMatchObject({
    own: { clients: [{ addresses: ["10.0.0.1"] }] },
    http: onlyProxy,
  });
});

test("without a proxy or without a route, nothing is admitted", () => {
  expect(plan(routes, peers.slice(1)).http).toMatchObject({ openPorts: [], clients: [] });
  expect(plan({}, peers).http).toMatchObject({ openPorts: [], clients: [] });
});
