import { expect, test } from "vitest";
import { contains6, formatCidr6, formatIpv6, overlaps6, parseCidr6, parseIpv6 } from "./ipv6.ts";

test.each([
  ["::", "::"],
  ["::1", "::1"],
  ["fd00::", "fd00::"],
  ["FD00:0:0:0:0:0:0:2", "fd00::2"],
  ["2001:db8:0:0:1:0:0:1", "2001:db8::1:0:0:1"],
  ["2001:db8:0:1:1:1:1:1", "2001:db8:0:1:1:1:1:1"],
  ["1:0:0:2:0:0:0:3", "1:0:0:2::3"],
  ["10:0:0:0:0:0:0:0", "10::"],
  ["1:2:3:4:5:6:7::", "1:2:3:4:5:6:7:0"],
  ["0:0:1::", "0:0:1::"],
])("%s is formatted as %s", (text, written) => {
  expect(formatIpv6(parseIpv6(text) ?? -1n)).toBe(written);
});

test.each([
  "",
  ":",
  "1",
  ":::",
  "1::2::3",
  "1:2:3:4:5:6:7",
  "1:2:3:4:5:6:7:8:9",
  "fd00::12345",
  "fe80::1%eth0",
  "10.0.0.1",
  "1:2:3:4:5:6:7:8::",
])("%j is not a valid address", (text) => {
  expect(parseIpv6(text)).toBeNull();
});

test("parses and compares CIDR blocks", () => {
  const [wide, narrow, other] = ["fd00::5/64", "fd00::100/120", "fd01::/64"].map((text) => {
    const block = parseCidr6(text)?.block;
    if (block === undefined) throw new Error(text);
    return block;
  });
  if (wide === undefined || narrow === undefined || other === undefined) throw new Error("blocks");
  expect(formatCidr6(wide)).toBe("fd00::/64");
  expect([overlaps6(wide, narrow), overlaps6(narrow, wide), overlaps6(wide, other)]).toEqual([
    true,
    true,
    false,
  ]);
  expect(contains6(narrow, parseIpv6("fd00::200") ?? 0n)).toBe(false);
  for (const text of ["fd00::/129", "fd00::", "fd00::/", "fd00::/64/1", "10.0.0.0/8"]) {
    expect(parseCidr6(text)).toBeNull();
  }
});
