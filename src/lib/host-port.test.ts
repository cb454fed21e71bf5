import { expect, test } from "vitest";
import { getHost, joinAddress, splitAddress, unmapIpv4Address } from "./host-port.ts";

test.each([
  ["10.0.0.1:2377", "10.0.0.1", 2377],
  ["manager.example.com:1", "manager.example.com", 1],
  ["[fd00::1]:65535", "fd00::1", 65_535],
  ["[::]:2377", "::", 2377],
  [":2377", "", 2377],
])("splitAddress and joinAddress convert %s in both directions", (text, host, port) => {
  expect(splitAddress(text)).toEqual({ host, port });
  expect(joinAddress(host, port)).toBe(text);
});

test.each([
  ["eth0", "eth0"],
  ["fd00::1:2377", "fd00::1:2377"],
  ["[FD00:0::01]", "fd00::1"],
])("%s has no port, so it needs a default", (text, host) => {
  expect(splitAddress(text)).toBeNull();
  expect(splitAddress(text, 7)).toEqual({ host, port: 7 });
  expect(getHost(text)).toBe(host);
});

test.each(["a:0", "a:65536", "a:", "a:b", "a b:1", "[a]:1", "[]:1", "[::1", "[fe80::1%eth0]:1"])(
  "splitAddress rejects %s",
  (text) => expect(splitAddress(text, 7)).toBeNull(),
);

test("unmapIpv4Address changes only IPv4-mapped addresses", () => {
  expect(["::ffff:10.0.0.1", "::ffff:1:2:3"].map(unmapIpv4Address)).toEqual([
    "10.0.0.1",
    "::ffff:1:2:3",
  ]);
});
