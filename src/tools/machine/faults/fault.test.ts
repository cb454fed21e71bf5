import { expect, test } from "vitest";
import { addFault, type Fault, faultText, parseFault, switchRules } from "./fault.ts";

const alone = { machine: "a", other: null };
const link = { machine: "a", other: "b" };

test.each([
  ["partition", "partition"],
  ["one-way", "one-way"],
  ["loss 30%", "loss 30%"],
  ["loss 100", "loss 100%"],
  ["delay 50ms", "delay 50ms"],
  ["delay 1s 200ms", "delay 1000ms 200ms"],
  ["bandwidth 8mbit", "bandwidth 8000kbit"],
  ["bandwidth 1.5Mbit", "bandwidth 1500kbit"],
  ["no-udp", "no-udp"],
  ["mtu 1300", "mtu 1300"],
  ["new-address", "new-address"],
  ["freeze", "freeze"],
  ["full-disk", "full-disk"],
  ["failing-sync", "failing-sync"],
  ["clock +5m", "clock +300s"],
  ["clock -2s", "clock -2s"],
  ["clock +90d", "clock +90d"],
  ["clock -48h", "clock -2d"],
  ["no-inodes", "no-inodes"],
  ["slow-disk", "slow-disk 3000ms"],
  ["slow-disk 500ms", "slow-disk 500ms"],
  ["dead-mount /run//nas/", "dead-mount /run/nas"],
])("parses %s, formats it as %s, and parses that to the same fault", (said, shown) => {
  const fault = parseFault(alone, said.split(" "));
  expect(faultText(fault)).toBe(shown);
  expect(parseFault(alone, shown.split(" "))).toEqual(fault);
});

test.each([
  ["slow", "unknown fault"],
  ["toString", "unknown fault"],
  ["partition now", 'expected "partition"'],
  ["loss", 'expected "loss PERCENT%", not nothing'],
  ["loss 0%", "PERCENT%"],
  ["loss 101%", "PERCENT%"],
  ["delay 50", "TIME [JITTER]"],
  ["delay 50ms 60ms", "TIME [JITTER]"],
  ["delay 2h", "TIME [JITTER]"],
  ["delay 1s 1s 1s", "TIME [JITTER]"],
  ["bandwidth 8", "RATE"],
  ["bandwidth 1kbit", "RATE"],
  ["mtu", "from 576 to 1499"],
  ["mtu 1500", "from 576 to 1499"],
  ["slow-disk 0s", "[TIME]"],
  ["slow-disk 2m", "[TIME]"],
  ["dead-mount", "/PATH"],
  ["dead-mount nas", "/PATH"],
  ["dead-mount /", "/PATH"],
  ["clock -99999d", "+TIME|-TIME"],
  ["clock 5m", "+TIME|-TIME"],
  ["clock +5ms", "+TIME|-TIME"],
])("rejects %s with %s", (said, words) => {
  expect(() => parseFault(alone, said.split(" "))).toThrow(words);
});

test("rejects a machine-level fault on a link", () => {
  expect(parseFault(link, ["loss", "5%"])).toMatchObject({ machine: "a", other: "b", percent: 5 });
  expect(() => parseFault(link, ["freeze"])).toThrow("instead of --between");
});

test("a second fault of the same kind replaces the first only on the same link", () => {
  const faults = [
    parseFault(alone, ["loss", "5%"]),
    parseFault(link, ["loss", "6%"]),
    parseFault(alone, ["loss", "7%"]),
  ].reduce<readonly Fault[]>(addFault, []);
  expect(faults.map(faultText)).toEqual(["loss 6%", "loss 7%"]);
});

test.each<[string, typeof alone | typeof link, string[]]>([
  [
    "partition",
    alone,
    ['iifname "v1" oifname != "box" drop', 'iifname != "box" oifname "v1" drop'],
  ],
  ["partition", link, ['iifname "v1" oifname "v2" drop', 'iifname "v2" oifname "v1" drop']],
  ["one-way", alone, ['iifname != "box" oifname "v1" drop']],
  ["one-way", link, ['iifname "v1" oifname "v2" drop']],
  ["freeze", alone, []],
])("%s on %o produces the expected rules", (kind, where, rules) => {
  const ports: Readonly<Record<string, string>> = { a: "v1", b: "v2" };
  const text = switchRules([parseFault(where, [kind])], (name) => ports[name] ?? null);
  expect(text.split("\n").filter((line) => line.startsWith("iifname"))).toEqual(rules);
  expect(text).toContain("delete table bridge shoal_faults");
});
