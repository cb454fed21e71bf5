/**
 * Tests that the advertised address is selected as Docker selects it. Each host is described by a
 * list of interfaces.
 */
import { expect, test } from "vitest";
import type { HostInterface } from "../io/host/info.ts";
import {
  listFamilies,
  listOtherAddresses,
  resolveAdvertise,
  resolveDataPath,
  resolveListen,
  toStableAddress,
} from "./addresses.ts";

const on = (name: string, kind: string, ...addresses: string[]): HostInterface => ({
  name,
  kind,
  addresses,
});
const eth0 = on("eth0", "device", "192.0.2.9");
const docker0 = on("docker0", "bridge", "172.17.0.1");
const advertise = (...interfaces: HostInterface[]) =>
  resolveAdvertise("", resolveListen("", interfaces), interfaces).host;

test.each([
  ["a card", [eth0], "192.0.2.9"],
  [
    "docker's bridge and containers beside it",
    [docker0, on("veth1", "veth", "10.9.9.9"), eth0],
    "192.0.2.9",
  ],
  ["a tunnel beside it", [eth0, on("wg0", "wireguard", "10.8.0.2")], "192.0.2.9"],
  ["a machine in a namespace", [on("eth0", "veth", "10.0.0.5"), docker0], "10.0.0.5"],
  [
    "our own way into a sandbox",
    [on("eth0", "veth", "10.0.0.5"), on("shoal1", "veth", "169.254.127.1")],
    "10.0.0.5",
  ],
  ["a card with both families", [on("eth0", "device", "2001:db8::9", "192.0.2.9")], "192.0.2.9"],
  [
    "a card with only IPv6, and the mesh",
    [on("eth0", "device", "2001:db8::9"), on("wg-shoal-abcdef", "shoal", "247.0.0.1")],
    "2001:db8::9",
  ],
  ["a card below a bridge", [on("br0", "bridge", "192.0.2.7")], "192.0.2.7"],
])("%s", (_name, interfaces, address) => {
  expect(advertise(...interfaces)).toBe(address);
});

test("the error omits the hint on how to choose, because the Docker CLI adds it", () => {
  expect(() => advertise(eth0, on("eth1", "device", "198.51.100.1"))).toThrow(
    /^could not choose an IP address to advertise since this system has multiple addresses on different interfaces \(192.0.2.9 on eth0 and 198.51.100.1 on eth1\)$/,
  );
  expect(() => advertise(on("eth0", "device", "192.0.2.1", "192.0.2.2"))).toThrow(
    /multiple addresses on interface eth0 \(192.0.2.1 and 192.0.2.2\)$/,
  );
  expect(() => advertise()).toThrow(/^could not find the system's IP address$/);
});

test("an interface name resolves to its address and may be followed by a port", () => {
  const listen = resolveListen("eth0:2400", [eth0]);
  expect(listen).toEqual({ host: "192.0.2.9", port: 2400 });
  expect(resolveAdvertise("docker0", listen, [docker0])).toEqual({
    host: "172.17.0.1",
    port: 2400,
  });
  expect(resolveDataPath("", listen, [])).toBe("192.0.2.9");
  expect(() => resolveDataPath("eth7", listen, [eth0])).toThrow('"eth7" is neither');
});

test("IPv6 addresses are accepted with and without brackets, except link-local ones", () => {
  const listen = resolveListen("[::]:2400", []);
  expect(resolveAdvertise("2001:DB8::0:9", listen, [])).toEqual({
    host: "2001:db8::9",
    port: 2400,
  });
  expect(resolveAdvertise("[fd00::9]:7", listen, [])).toEqual({ host: "fd00::9", port: 7 });
  expect(resolveDataPath("eth0", listen, [on("eth0", "device", "fd00::9")])).toBe("fd00::9");
  expect(() => resolveAdvertise("::", listen, [])).toThrow("must be a non-zero IP address");
  for (const text of ["fe80::1", "fe80::1%eth0", "::ffff:10.0.0.1"]) {
    expect(() => resolveDataPath(text, listen, [])).toThrow("link-local or IPv4-mapped");
  }
});

test("the other addresses omit bridges and Shoal's interfaces, and the best come first", () => {
  const interfaces = [
    on("tun0", "tun", "2001:db8:1::1", "2001:db8:1::2", "2001:db8:1::3"),
    on("eth0", "device", "192.0.2.9", "fd00::9", "2001:db8::9"),
    on("wg-shoal-abcdef", "shoal", "247.0.0.1"),
    docker0,
  ];
  expect(listOtherAddresses("192.0.2.9", interfaces)).toEqual([
    "2001:db8::9",
    "fd00::9",
    "2001:db8:1::1",
    "2001:db8:1::2",
  ]);
  expect(listOtherAddresses("fd00::9", interfaces)).toEqual(["192.0.2.9"]);
  expect(listFamilies([on("eth0", "device", "fd00::9"), docker0])).toEqual(["IPv6"]);
});

test("a temporary address is replaced by the stable one of its prefix", () => {
  const card = {
    ...on("eth0", "device", "fd00::9", "2001:db8::9"),
    expiringAddresses: ["2001:db8::abc"],
  };
  expect(toStableAddress("2001:db8::abc", [card])).toBe("2001:db8::9");
  expect(toStableAddress("198.51.100.1", [card])).toBe("198.51.100.1");
});
