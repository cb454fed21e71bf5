import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { defaultBridgeSettings } from "../plan/bridge-settings.ts";
import {
  chooseSubnet,
  defaultPools,
  openDefaultBridge,
  withDefaultPools,
} from "./default-bridge.ts";

test.each([
  ["the first", null, ["192.0.2.0/24"], "172.17.0.0/16"],
  ["not where the machine has a route", null, ["172.17.5.0/24", "172.18.0.0/15"], "172.20.0.0/16"],
  ["the one from before", "172.25.0.0/16", [], "172.25.0.0/16"],
  ["unless something else is there now", "172.25.0.0/16", ["172.25.1.0/24"], "172.17.0.0/16"],
])("%s", (_, known, routes, want) => {
  expect(chooseSubnet(known, routes)).toBe(want);
});
test("fails when no subnet is free", () => {
  expect(() => chooseSubnet(null, ["172.16.0.0/12", "192.168.0.0/16"])).toThrow(
    "no subnet is left",
  );
});
test("names the name server that leaves no subnet free", () => {
  const pool = [{ base: "10.0.0.0/8", size: 8 }];
  expect(() => chooseSubnet(null, ["192.0.2.0/24"], pool, { nameServers: ["10.0.0.2"] })).toThrow(
    "every subnet of the pool 10.0.0.0/8 overlaps the name server 10.0.0.2; specify",
  );
});
test("IPv6 pools alone leave the default IPv4 pools in place", () => {
  expect(chooseSubnet(null, [], withDefaultPools([{ base: "fd12::/56", size: 64 }]))).toBe(
    "172.17.0.0/16",
  );
});
test.each([
  ["the first of its own pools", null, ["10.20.0.0/24"], "10.20.1.0/24"],
  ["not the one from before these pools", "172.17.0.0/16", [], "10.20.0.0/24"],
  ["the next pool when one is full", "10.20.0.0/24", ["10.20.0.0/16"], "10.30.0.0/20"],
])("%s", (_, known, routes, want) => {
  const pools = [
    { base: "10.20.0.0/16", size: 24 },
    { base: "10.30.0.0/16", size: 20 },
  ];
  expect(chooseSubnet(known, routes, pools)).toBe(want);
});

const pools = [{ base: "10.150.0.0/16", size: 24 }];
const routes = ["172.17.5.0/24"];
const ipv4 = { subnet: "10.9.0.0/24", gateway: "10.9.0.254", addressRange: null };
const settings = { ...defaultBridgeSettings, ipv4 };
const withServer = (address: string) => ({ routes: [], interfaces: [], nameServers: [address] });
const inUse = { routes: [], interfaces: ["shoal-local"] };
test.each([
  ["stays with other pools until a reboot", { pools }, "172.17.0.0/16"],
  ["moves into other pools after a reboot", { pools, bootId: "second" }, "10.150.0.0/24"],
  [
    "avoids the node's other networks",
    { pools, bootId: "second", otherSubnets: ["10.150.0.0/24"] },
    "10.150.1.0/24",
  ],
  ["moves away from a new route", { machine: { routes, interfaces: [] } }, "172.18.0.0/16"],
  [
    "never moves under containers",
    { pools, machine: { routes, interfaces: ["shoal-local"] } },
    "172.17.0.0/16",
  ],
  ["moves to the subnet of bip", { settings }, "10.9.0.0/24"],
  ["does not move to it under containers", { settings, machine: inUse }, "172.17.0.0/16"],
  [
    "does not move while its bridge has containers",
    { settings, busyBridges: ["docker0"] },
    "172.17.0.0/16",
  ],
  [
    "keeps a subnet that has a name server",
    { bootId: "second", machine: withServer("172.17.0.1") },
    "172.17.0.0/16",
  ],
  [
    "avoids a name server when it moves",
    { pools, bootId: "second", machine: withServer("10.150.0.2") },
    "10.150.1.0/24",
  ],
  [
    "uses it inside a wider route",
    { settings, machine: { routes: ["10.0.0.0/8"], interfaces: [] } },
    "10.9.0.0/24",
  ],
])("after a restart, the default bridge %s", async (_, change, subnet) => {
  const first = await firstStart();
  await openDefaultBridge(first);
  expect((await openDefaultBridge({ ...first, ...change }))?.subnet).toBe(subnet);
});

test("after bip is removed, the bridge returns to the pools once its containers have stopped", async () => {
  const first = await firstStart();
  await openDefaultBridge({ ...first, settings });
  expect(await openDefaultBridge({ ...first, machine: inUse })).toMatchObject({
    ...ipv4,
    warnings: [expect.stringContaining("keeps its previous settings")],
  });
  expect(await openDefaultBridge(first)).toMatchObject({ subnet: "172.17.0.0/16", warnings: [] });
});

test.each([
  [{ otherSubnets: ["10.9.0.0/16"] }, "10.9.0.0/16 of a user-defined network"],
  [{ machine: { routes: ["10.9.0.0/24"], interfaces: [] } }, "route to 10.9.0.0/24"],
])("bip is refused with %j", async (change, message) => {
  await expect(openDefaultBridge({ ...(await firstStart()), settings, ...change })).rejects.toThrow(
    message,
  );
});

const addresses = ["10.8.0.9/24", "10.9.0.9/23", "10.9.0.10/23", "fe80::9/64", "fd00::9/64"];
const hostWith = (bridge: object = {}) => ({
  routes: ["10.8.0.0/24", "10.9.0.0/23"],
  interfaces: ["eth0", "br0"],
  externalBridges: [{ device: "br0", mtu: 1400, addresses, hasOtherPorts: false, ...bridge }],
});
const fixedCidr = { ipv4: { ...ipv4, addressRange: ipv4.subnet } };
const anyIpv6 = { ipv6: { subnet: null, gateway: null } };
const openOnBridge = async (change: object, bridge: object, others: object = {}) =>
  await openDefaultBridge({
    ...(await firstStart()),
    machine: hostWith(bridge),
    settings: { ...defaultBridgeSettings, device: "br0", ...change },
    ...others,
  });

test.each([
  [{}, {}, { bridgeName: "br0", external: true, gateway: "10.8.0.9", mtu: 1400, warnings: [] }],
  [fixedCidr, {}, { subnet: "10.9.0.0/23", gateway: "10.9.0.9", reservedAddresses: ["10.9.0.10"] }],
  [anyIpv6, {}, { ipv6: { subnet: "fd00::/64", gateway: "fd00::9" } }],
  [
    { ...anyIpv6, routers: { ipv4: "10.8.0.1", ipv6: "fd00::2" } },
    {},
    { reservedAddresses: ["10.8.0.1", "10.8.0.2"] },
  ],
  [{}, { hasOtherPorts: true }, { warnings: [expect.stringContaining('Set "fixed-cidr"')] }],
  [fixedCidr, { addresses: [] }, { warnings: [expect.stringContaining("10.9.0.254/24")] }],
  [{ device: "docker0" }, {}, { bridgeName: "docker0", subnet: "172.17.0.0/16" }],
])("the settings %j fit the operator's bridge %j", async (change, bridge, want) => {
  expect(await openOnBridge(change, bridge)).toMatchObject(want);
});

test.each([
  [{ device: "br1" }, {}, {}, "must be created manually"],
  [{ device: "eth0" }, {}, {}, "is not a bridge"],
  [{ mtu: 9000 }, {}, {}, "larger than the MTU 1400"],
  [{ routers: { ipv4: "10.7.0.1" } }, {}, {}, "must be within 10.8.0.0/24"],
  [fixedCidr, { addresses: ["10.9.0.9/25"] }, {}, "choose a range within 10.9.0.0/25"],
  [fixedCidr, { addresses: [], hasOtherPorts: true }, {}, "has no IPv4 address"],
  [anyIpv6, { addresses: ["10.8.0.9/24", "fe80::9/64"] }, {}, "has no IPv6 address"],
  [{}, {}, { otherBridges: new Map([["br0", "lan"]]) }, "the network lan uses it"],
])("the settings %j are refused on the bridge %j", async (change, bridge, others, message) => {
  await expect(openOnBridge(change, bridge, others)).rejects.toThrow(message);
});

test.each([
  [null, "br0", "docker0", "br0"],
  [null, "none", "docker0", undefined],
  ["br0", null, "br0", "docker0"],
  ["br0", "none", "br0", undefined],
])("a change of bridge from %s to %s waits for containers", async (from, to, before, after) => {
  const options = { ...(await firstStart()), machine: hostWith() };
  const open = (device: string | null, ...busyBridges: string[]) =>
    openDefaultBridge({ ...options, busyBridges, settings: { ...defaultBridgeSettings, device } });
  const first = await open(from);
  expect(await open(to, before)).toEqual({
    ...first,
    warnings: [expect.stringContaining("keeps")],
  });
  expect((await open(to))?.bridgeName).toBe(after);
});

async function firstStart() {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-bridge-"));
  onTestFinished(() => rm(dataRoot, { recursive: true }));
  const machine = { routes: [], interfaces: [] };
  return {
    dataRoot,
    engineId: "e",
    machine,
    bootId: "first",
    otherSubnets: [],
    pools: defaultPools,
    log: silentLog,
  };
}
