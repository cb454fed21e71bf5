import { expect, test } from "vitest";
import { ShoalError } from "../../lib/errors.ts";
import {
  type Ipv6Request,
  localIpv6Subnet,
  mapToIpv4,
  mapToIpv6,
  overlayIpv6Subnet,
  planIpv6,
  requireSubnet,
} from "./ipv6.ts";

const four = { block: requireSubnet("172.18.0.0/16"), gateway: "172.18.0.1" };
const others = new Map([["back", "fd01::/48"]]);
function plan(wish: Partial<Ipv6Request>) {
  const asked = { subnet: null, gateway: null, ...wish };
  const planned = planIpv6("net", asked, four, localIpv6Subnet(10), others);
  return planned instanceof ShoalError ? `${planned.code}: ${planned.message}` : planned;
}

test.each([
  [{}, "fd73:686f:616c:a::/64", "fd73:686f:616c:a::1"],
  [{ subnet: "FD00:0::/64" }, "fd00::/64", "fd00::1"],
  [{ subnet: "fd00::/64", gateway: "fd00:0:0::1" }, "fd00::/64", "fd00::1"],
  [{ subnet: "fd00::/64", gateway: "fd00::fe" }, "fd00::/64", "fd00::fe"],
])("%j gives %s", (wish, subnet, gateway) => {
  expect(plan(wish)).toEqual({ subnet, gateway });
});

test.each([
  [{ subnet: "10.0.0.0/8" }, /^invalid: .*expected an IPv6 subnet/],
  [{ subnet: "fd00::1/64" }, /^invalid: .*it should be fd00::\/64/],
  [{ subnet: "fd00::/120" }, /^invalid: .*fewer addresses than the network's IPv4 subnet, a \/16/],
  [{ subnet: "fd01:0:0:1::/64" }, /^forbidden: .*overlaps fd01::\/48 of network back/],
  [{ subnet: "fd00::/64", gateway: "fd02::fe" }, /^invalid: .*not one of its host addresses/],
  [{ subnet: "fd00::/64", range: "fd00::/48" }, /^invalid: .*doesn't contain the ip-range/],
  [{ subnet: "fd00::/64", range: "fd00::/120" }, /^invalid: .*its ip-range has fewer/],
])("%j is refused", (wish, why) => {
  expect(plan(wish)).toMatch(why);
});

test("each VNI gets its own subnet", () => {
  expect([4096, 0xff_ffff].map(overlayIpv6Subnet)).toEqual([
    "fd73:686f:616c:ffff:0:1000::/96",
    "fd73:686f:616c:ffff:ff:ffff::/96",
  ]);
});

test.each([
  [{ gateway: "fd00::1" }, "fd00::102"],
  [{ gateway: "fd00::102" }, "fd00::ffff"],
  [{ gateway: "fd00::102", range: "fd00::7:0:0/96" }, "fd00::7:0:102"],
])("with %j, an IPv4 address and its IPv6 counterpart %s map to each other", (more, address) => {
  const six = { subnet: "fd00::/64", ...more };
  expect(mapToIpv6(six, four.block, "172.18.1.2")).toBe(address);
  expect(mapToIpv4(six, four.block, address)).toBe(four.block.base + 0x102);
  for (const other of ["fd00::1:0", "fcff::2", "none"]) {
    expect(mapToIpv4(six, four.block, other)).toBeNull();
  }
});
