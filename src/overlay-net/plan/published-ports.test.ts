import { expect, test } from "vitest";
import type { PublishedPort } from "../../model/port.ts";
import type { NativePort } from "../../wire/native.ts";
import { diffNetworks } from "./diff.ts";
import type { Egress, NetworkUser } from "./network-user.ts";
import { type DesiredPublication, publishHost, publishThroughProxy } from "./published-ports.ts";

const port: PublishedPort = { name: "", protocol: "tcp", target: 80, published: 81, mode: "host" };

interface Variant {
  readonly port?: Partial<PublishedPort>;
  readonly user?: Partial<NetworkUser>;
  readonly networkId?: string;
  readonly hasIpv6?: true;
}

function planContainer({ networkId = "bridge", ...variant }: Variant) {
  const ipv6 = { address: "fd00::2", prefixLength: 64, gateway: "fd00::1" };
  const ipv4 = { networkId, address: "172.17.0.2", prefixLength: 16, mac: "", aliases: [] };
  const attachment = variant.hasIpv6 ? { ...ipv4, ipv6 } : ipv4;
  const hostPorts = [{ ...port, ...variant.port }];
  const user = {
    id: "web",
    containerId: "c",
    attachments: [attachment],
    hostPorts,
    ...variant.user,
  };
  const egress = new Map<NetworkUser, Egress>([[user, { attachment, gateway: "172.17.0.1" }]]);
  const published = new Map<string, DesiredPublication>();
  publishHost(published, egress, egress, new Map(), new Set(["bridge"]));
  publishThroughProxy(published, [user], false);
  return published;
}

/** Returns `HOST_ADDRESS TARGET` for each IPv6 port. */
const listIpv6Ports = (published: ReadonlyMap<string, DesiredPublication>) =>
  [...published.values()]
    .filter(({ address }) => address?.includes(":"))
    .map(({ address, targets }) => `${address} ${targets.map((to) => `${to.address}:${to.port}`)}`);

test.each<[string, Variant, string[]]>([
  ["on all addresses", {}, [":: 172.17.0.2:80"]],
  ["on ::1", { port: { hostAddress: "::1" } }, ["::1 172.17.0.2:80"]],
  ["on 127.0.0.1", { port: { hostAddress: "127.0.0.1" } }, []],
  ["on 0.0.0.0", { port: { ipv4Only: true } }, []],
  ["on 0.0.0.0, with IPv6", { port: { ipv4Only: true }, hasIpv6: true }, []],
  ["for UDP", { port: { protocol: "udp" } }, []],
  ["in a sandbox", { networkId: "overlay" }, [":: 127.0.0.1:81"]],
  ["with IPv6", { hasIpv6: true }, [":: fd00::2:80", "::1 172.17.0.2:80"]],
  [
    "that needs the client's address",
    { user: { needsClientAddress: true } },
    ["::1 172.17.0.2:80"],
  ],
])("the IPv6 side of a container's port %s", (_name, variant, expected) => {
  expect(listIpv6Ports(planContainer(variant))).toEqual(expected);
});

test.each<[string, Partial<DesiredPublication>, string[]]>([
  ["by default", {}, [":: 127.0.0.1:81"]],
  ["that keeps the client's address", { keepsClient: true }, ["::1 127.0.0.1:81"]],
  ["without tasks", { targets: [] }, []],
])("the IPv6 side of an ingress port %s", (_name, change, expected) => {
  const targets = [5, 6].map((host) => ({ address: `10.0.0.${host}`, port: 80 }));
  const ingressPort = { protocol: "tcp", port: 81, targets, userId: null, ...change } as const;
  const published = new Map<string, DesiredPublication>([["tcp/81", ingressPort]]);
  publishThroughProxy(published, [], false);
  expect(listIpv6Ports(published)).toEqual(expected);
});

test("a port moves between the proxy and the kernel when its container gains or loses IPv6", () => {
  const listSteps = (from: Variant, to: Variant) => {
    const ports: NativePort[] = [...planContainer(from).values()];
    const empty = {
      sandboxes: new Map(),
      bridges: new Map(),
      refused: new Map(),
      encryption: null,
    };
    const desired = { ...empty, published: planContainer(to) };
    return diffNetworks({ sandboxes: [], bridges: [], ports }, desired).flatMap((op) =>
      op.op === "port-put" || op.op === "port-remove"
        ? `${op.op} ${op.address} ${op.implied ? "proxy" : "kernel"}`
        : [],
    );
  };
  expect(listSteps({}, {})).toEqual([]);
  expect(listSteps({}, { hasIpv6: true })).toEqual([
    "port-remove :: proxy",
    "port-put :: kernel",
    "port-put ::1 proxy",
  ]);
  expect(listSteps({ hasIpv6: true }, {})).toEqual([
    "port-remove :: kernel",
    "port-remove ::1 proxy",
    "port-put :: proxy",
  ]);
});
