import { expect, test } from "vitest";
import type { HostAddress } from "../../../../io/host/shared-address.ts";
import { silentLog } from "../../../../lib/log.ts";
import type { ProxySettings } from "../../../../wire/http.ts";
import { FakeClock } from "../../../../worker/testing/fake-clock.ts";
import type { Lan } from "./lan.ts";
import { addressLifetimeMs, renewalIntervalMs } from "./limits.ts";
import { SharedAddress } from "./shared-address.ts";

const ip = "192.0.2.100";
const own = { device: "eth0", ip: "192.0.2.1", prefixLength: 24, isShared: false, usesArp: true };
const marked = { ...own, ip, prefixLength: 32, isShared: true };
const rival = "02:00:00:00:00:09";

const defaults = {
  isTakeover: false,
  isAssigned: true,
  isServing: true,
  isConnected: true,
  isIsolated: false,
  hasArping: true,
  other: null as string | null,
  addresses: [own] as readonly HostAddress[],
};

async function start(changes: Partial<typeof defaults>) {
  const host = { ...defaults, ...changes, renewals: 0, announcements: 0, probes: 0 };
  const requireArping = () => {
    if (!host.hasArping) throw new Error("no arping");
  };
  const lan: Lan = {
    listAddresses: async () => host.addresses,
    async renew(_ip, device) {
      host.renewals++;
      host.addresses = [...host.addresses.filter((a) => !a.isShared), { ...marked, device }];
    },
    async remove() {
      host.addresses = host.addresses.filter(({ isShared }) => !isShared);
    },
    async probe() {
      requireArping();
      host.probes++;
      return host.other;
    },
    async announce() {
      requireArping();
      host.announcements++;
    },
  };
  const proxy = {
    get settings() {
      const address = host.isAssigned ? { ip, isTakeover: host.isTakeover } : null;
      return { address } as ProxySettings;
    },
    get isIsolated() {
      return host.isIsolated;
    },
    get status() {
      return { isServing: host.isServing, problem: null };
    },
  };
  const clock = new FakeClock();
  const address = new SharedAddress({ proxy, lan, clock, log: silentLog });
  address.start({ isConnected: () => host.isConnected, refreshDescription() {} });
  await clock.advance(renewalIntervalMs);
  const findDevice = () => host.addresses.find(({ isShared }) => isShared)?.device ?? null;
  return { host, address, clock, findDevice };
}

test.each<[string, Partial<typeof defaults>, string | null, RegExp | null]>([
  ["a free address", {}, "eth0", null],
  ["another host's address", { other: rival }, null, /the host 02:.* choose a free one/],
  ["a takeover", { other: rival, isTakeover: true }, "eth0", null],
  ["a lost session", { isConnected: false, addresses: [own, marked] }, "eth0", null],
  [
    "a lost session and a successor",
    { isConnected: false, isTakeover: true, other: rival, addresses: [own, marked] },
    null,
    /no session with the leader/,
  ],
  [
    "an address that the host has without the mark",
    { isTakeover: true, addresses: [own, { ...marked, isShared: false }] },
    null,
    /already configured on this node's eth0/,
  ],
  ["a tunnel", { addresses: [{ ...own, usesArp: false }] }, null, /not a host address/],
  [
    "a network's own address",
    { addresses: [{ ...own, ip: "192.0.2.101", prefixLength: 30 }] },
    null,
    /not a host address/,
  ],
  [
    "nested subnets",
    { addresses: [own, { ...own, device: "eth1", ip: "192.0.2.97", prefixLength: 28 }] },
    "eth1",
    null,
  ],
  ["no arping at first", { hasArping: false }, null, /no arping/],
  ["no arping at a takeover", { hasArping: false, isTakeover: true }, "eth0", /no arping/],
])("%s", async (_, changes, device, problem) => {
  const { address, findDevice } = await start(changes);
  expect(findDevice()).toBe(device);
  expect(address.status).toEqual({
    ip,
    isHeld: device !== null,
    problem: problem && expect.stringMatching(problem),
  });
});

test.each(["isAssigned", "isServing"] as const)(
  "the address goes at once without %s",
  async (key) => {
    const { host, address, clock } = await start({});
    host[key] = false;
    await address.update();
    expect([host.addresses, address.status]).toEqual([[own], undefined]);
    await clock.advance(addressLifetimeMs);
    expect(host.addresses).toEqual([own]);
  },
);

test("a takeover is announced every second at first, and then with each renewal", async () => {
  const { host, clock } = await start({ isTakeover: true });
  await clock.advance(addressLifetimeMs - renewalIntervalMs);
  expect(host).toMatchObject({ announcements: 31, probes: 0 });
  await clock.advance(10 * renewalIntervalMs);
  expect(host).toMatchObject({ announcements: 41, renewals: 41 });
});

test("a node that has yielded takes the address again when nobody answers", async () => {
  const { host, clock, findDevice } = await start({ isConnected: false, other: rival });
  expect(host.announcements).toBe(0);
  host.other = null;
  await clock.advance(renewalIntervalMs);
  expect(findDevice()).toBe("eth0");
});

test("a node that is cut off keeps the address, but does not announce it", async () => {
  const changes = { isConnected: false, isIsolated: true, addresses: [own, marked] };
  const { host, clock, findDevice } = await start(changes);
  expect([findDevice(), host.announcements]).toEqual(["eth0", 0]);
  host.isIsolated = false;
  await clock.advance(renewalIntervalMs);
  expect(host.announcements).toBe(1);
});

test("a daemon that stops leaves the address to its successor", async () => {
  const { host, address, clock, findDevice } = await start({});
  const { renewals } = host;
  address.close();
  await clock.advance(addressLifetimeMs);
  expect([findDevice(), host.renewals]).toEqual(["eth0", renewals]);
});
