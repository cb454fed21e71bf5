/** Tests the parsing and formatting of IPv4 addresses and CIDR blocks. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  blockSize,
  contains,
  formatCidr,
  formatIpv4,
  lastAddress,
  overlaps,
  parseCidr,
  parseIpv4,
} from "./ipv4.ts";

test.each<[string, number | null]>([
  ["0.0.0.0", 0],
  ["255.255.255.255", 2 ** 32 - 1],
  ["10.0.1.2", 0x0a000102],
  ["256.0.0.0", null],
  ["1.2.3", null],
  ["1.2.3.4.5", null],
  ["01.2.3.4", null],
  ["1.2.3.-4", null],
  ["1.2.3. 4", null],
  ["", null],
  ["::1", null],
])("parseIpv4(%j) is %s", (text, expected) => {
  expect(parseIpv4(text)).toBe(expected);
});

test("formatting and parsing an address returns the same address", async () => {
  await fc.assert(
    fc.property(fc.nat(0xffff_ffff), (address) => {
      expect(parseIpv4(formatIpv4(address))).toBe(address);
    }),
  );
});

test.each<[string, string | null]>([
  ["10.0.1.5/24", "10.0.1.0/24"],
  ["192.168.255.255/9", "192.128.0.0/9"],
  ["255.255.255.255/32", "255.255.255.255/32"],
  ["1.2.3.4/0", "0.0.0.0/0"],
  ["1.2.3.4/33", null],
  ["1.2.3.4/", null],
  ["1.2.3.4/a", null],
  ["1.2.3.4", null],
  ["1.2.3.4/8/8", null],
])("parseCidr(%j) returns the block %s", (text, block) => {
  const parsed = parseCidr(text);
  expect(parsed === null ? null : formatCidr(parsed.block)).toBe(block);
});

test("blocks overlap if and only if one contains the other's first address", async () => {
  const cidr = fc
    .tuple(fc.nat(0xffff_ffff), fc.integer({ min: 0, max: 32 }))
    .map(([address, length]) => parseCidr(`${formatIpv4(address)}/${length}`));
  await fc.assert(
    fc.property(cidr, cidr, (a, b) => {
      if (a === null || b === null) throw new Error("generated blocks parse");
      expect(overlaps(a.block, b.block)).toBe(
        contains(a.block, b.block.base) || contains(b.block, a.block.base),
      );
      expect(lastAddress(a.block) - a.block.base + 1).toBe(blockSize(a.block));
      expect(contains(a.block, a.address)).toBe(true);
    }),
  );
});
