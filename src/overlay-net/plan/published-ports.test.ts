import { expect, test } from "vitest";
import type { PublishedPort } from "../../model/port.ts";
import type { Egress, NetworkUser } from "./network-user.ts";
import { type DesiredPublication, publishHost, publishOnIpv6Loopback } from "./published-ports.ts";

const port: PublishedPort = { name: "", protocol: "tcp", target: 80, published: 81, mode: "host" };

/** Returns the ports on `::1` of a container that has only an IPv4 address. */
function planLoopback(change: Partial<PublishedPort>, networkId: string): DesiredPublication[] {
  const attachment = { networkId, address: "172.17.0.2", prefixLength: 16, mac: "", aliases: [] };
  const hostPorts = [{ ...port, ...change }];
  const user: NetworkUser = { id: "web", containerId: "c", attachments: [attachment], hostPorts };
  const egress: Egress = { attachment, gateway: "172.17.0.1" };
  const published = new Map<string, DesiredPublication>();
  publishHost(published, new Map([[user, egress]]), new Map(), new Map(), new Set(["bridge"]));
  publishOnIpv6Loopback(published);
  return [...published.values()].filter(({ address }) => address === "::1");
}

const proxied = {
  protocol: "tcp",
  port: 81,
  address: "::1",
  targets: [{ address: "172.17.0.2", port: 80 }],
  direct: true,
  userId: "web",
};

test.each<[string, Partial<PublishedPort>, string, object[]]>([
  ["on all addresses", {}, "bridge", [{ ...proxied, implied: true }]],
  ["on ::1", { hostAddress: "::1" }, "bridge", [proxied]],
  ["on 127.0.0.1", { hostAddress: "127.0.0.1" }, "bridge", []],
  ["for UDP", { protocol: "udp" }, "bridge", []],
  ["of a network without a bridge on the host", {}, "overlay", []],
])("the proxy on ::1 for a port %s", (_name, change, networkId, expected) => {
  expect(planLoopback(change, networkId)).toEqual(expected);
});
