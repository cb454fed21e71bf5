import { expect, test } from "vitest";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { buildOverlayZone } from "./names.ts";

const network = aNetwork("net");
function peer(digit: number, over: Partial<NetworkPeer> = {}): NetworkPeer {
  return {
    key: `net/t${digit}`,
    networkId: "net",
    taskId: `t${digit}`,
    nodeId: "n1",
    nodeAddress: "192.0.2.1",
    address: `10.0.1.${digit}`,
    mac: `02:42:0a:00:01:0${digit}`,
    serviceId: "web",
    serviceName: "Web",
    hostname: "",
    containerName: `Web.${digit}.t${digit}`,
    aliases: ["www"],
    named: true,
    ...over,
  };
}
const endpoint: ServiceEndpoint = {
  key: "web",
  serviceName: "Web",
  virtualAddresses: [
    { networkId: "net", address: "10.0.1.200", aliases: ["www"] },
    { networkId: "other", address: "10.0.9.200", aliases: ["elsewhere"] },
  ],
  ingressPorts: [],
};
function names(peers: readonly NetworkPeer[], endpoints: readonly ServiceEndpoint[]) {
  const zone = buildOverlayZone(network, peers, endpoints, (taskId) => `id-${taskId}`);
  expect(zone).toMatchObject({ networkId: "net", networkName: "net" });
  return Object.fromEntries(zone.records.map((item) => [item.name, item.addresses]));
}
const both = ["10.0.1.2", "10.0.1.3"];
const own = {
  "web.2.t2": ["10.0.1.2"],
  "web.3.t3": ["10.0.1.3"],
  "id-t2": ["10.0.1.2"],
  "id-t3": ["10.0.1.3"],
  "tasks.web": both,
  "tasks.www": both,
};
const peers = [peer(3), peer(2), peer(4, { named: false }), peer(5, { networkId: "other" })];

test("a service's name and aliases resolve to its virtual IP, and tasks.NAME to its tasks", () => {
  expect(names(peers, [endpoint])).toEqual({ ...own, web: ["10.0.1.200"], www: ["10.0.1.200"] });
});
test("without a virtual IP, a service's names resolve to its tasks", () => {
  expect(names(peers, [])).toEqual({ ...own, web: both, www: both });
});
test("a service without running tasks still resolves", () => {
  expect(names([], [endpoint])).toEqual({ web: ["10.0.1.200"], www: ["10.0.1.200"] });
});
test("hostnames resolve but do not override a service's name", () => {
  const found = names([peer(2, { hostname: "Kafka1" }), peer(3, { hostname: "web" })], [endpoint]);
  expect(found["kafka1"]).toEqual(["10.0.1.2"]);
  expect(found["web"]).toEqual(["10.0.1.200"]);
});
test("an invalid DNS name is skipped without affecting other names", () => {
  const bad = ["db..local", "x".repeat(64), ""];
  const found = names([peer(2, { aliases: [...bad, "ok."] })], []);
  expect(Object.keys(found).sort()).toEqual(
    ["id-t2", "ok", "tasks.ok", "tasks.web", "web", "web.2.t2"].sort(),
  );
});
test("container names come first, so that reverse lookups return them", () => {
  const { records } = buildOverlayZone(
    network,
    [peer(2, { hostname: "a" })],
    [endpoint],
    () => "0abc",
  );
  expect(records[0]?.name).toBe("web.2.t2");
});
