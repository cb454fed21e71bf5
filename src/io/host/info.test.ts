import { expect, test } from "vitest";
import { findSourceAddress, parseIpv6Table } from "./info.ts";

test("parseIpv6Table omits link-local and duplicate addresses, and marks the expiring ones", () => {
  const table = [
    "fe800000000000000000000000000001 04 40 20 80     eth0",
    "fd000000000000000000000000000002 04 40 00 82     eth0",
    "20010db8000000000000000000000003 04 40 00 01     eth0",
    "20010db8000000000000000000000004 04 40 00 20     eth0",
    "20010db8000000000000000000000005 04 40 00 c8     eth0",
  ].join("\n");
  expect([...parseIpv6Table(table)]).toEqual([
    ["fd00::2", "stable"],
    ["2001:db8::3", "expiring"],
    ["2001:db8::4", "expiring"],
  ]);
});

test("findSourceAddress supports both families", async () => {
  expect(await findSourceAddress("127.0.0.1")).toBe("127.0.0.1");
  expect(await findSourceAddress("::1")).toBe("::1");
});
