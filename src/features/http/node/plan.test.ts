import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatIpv4 } from "../../../lib/ipv4.ts";
import { parseSubnet } from "../model/label-parsers.ts";
import { listHexPrefixes } from "./maps.ts";
import { assignSlots, noSlots } from "./slots.ts";

test("the prefixes of a subnet match exactly its addresses", async () => {
  const address = fc.nat({ max: 2 ** 32 - 1 });
  await fc.assert(
    fc.property(address, fc.nat({ max: 32 }), fc.nat({ max: 31 }), (base, length, bit) => {
      const prefixes = listHexPrefixes(parseSubnet(`${formatIpv4(base)}/${length}`) ?? "");
      const client = ((base ^ (1 << bit)) >>> 0).toString(16).toUpperCase().padStart(8, "0");
      expect(prefixes.some((prefix) => `8/${client}`.startsWith(prefix))).toBe(31 - bit >= length);
    }),
  );
});

test("a group keeps its slot, and no change reuses a slot that was in use before it", async () => {
  const groups = fc.uniqueArray(fc.nat({ max: 600 }).map(String), { maxLength: 400, size: "max" });
  await fc.assert(
    fc.property(fc.array(groups, { maxLength: 6 }), (changes) => {
      let before = noSlots;
      for (const change of changes) {
        const slots = assignSlots(before, change);
        const owners = new Map(
          Object.entries(before.assigned).map(([group, slot]) => [slot, group]),
        );
        const isSafe = ([group, slot]: [string, number]) =>
          slot < slots.count &&
          (before.assigned[group] ?? slot) === slot &&
          (owners.get(slot) ?? group) === group;
        expect(Object.entries(slots.assigned).every(isSafe)).toBe(true);
        expect(new Set(Object.values(slots.assigned)).size).toBe(change.length);
        before = slots;
      }
    }),
    { numRuns: 30 },
  );
});
