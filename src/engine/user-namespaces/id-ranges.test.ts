import { expect, test } from "vitest";
import { type RangeUse, rangesMax, selectRange } from "./id-ranges.ts";

const select = (owner: string, use: Partial<RangeUse> = {}) =>
  selectRange(owner, { remembered: new Map(), inUse: new Map(), reserved: [], ...use });
const size = 65_536;
const usual = select("a") ?? 0;
const other = usual + 5 * size;

test.each<[string, Partial<RangeUse>, number]>([
  ["its containers have another one", { inUse: new Map([["a", other]]) }, other],
  ["it had another one", { remembered: new Map([["a", other]]) }, other],
  ["another owner had it", { remembered: new Map([["b", usual]]) }, usual + size],
  ["the file is lost, and another owner uses it", { inUse: new Map([["b", usual]]) }, usual + size],
  [
    "an account has its last ID",
    { reserved: [{ start: usual + size - 1, count: 1 }] },
    usual + size,
  ],
  ["subordinate IDs end just before it", { reserved: [{ start: 1, count: usual - 1 }] }, usual],
  ["the file names the host's root", { remembered: new Map([["a", 0]]) }, usual],
  ["the file names half a range", { remembered: new Map([["a", other + 9]]) }, usual],
])("the range of an owner if %s", (_, use, expected) => {
  expect(select("a", use)).toBe(expected);
});

test("a full node reuses the oldest range without a container, or has none", () => {
  const remembered = new Map(
    Array.from({ length: rangesMax }, (_, index) => [`s${index}`, 0x7000_0000 + index * size]),
  );
  const inUse = new Map([...remembered].slice(0, 2));
  expect(select("new", { remembered, inUse })).toBe(remembered.get("s2"));
  expect(select("new", { remembered, inUse: remembered })).toBeNull();
});
