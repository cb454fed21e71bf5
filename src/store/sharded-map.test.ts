import { expect, test } from "vitest";
import { ShardedMap } from "./sharded-map.ts";

test("a map has the same entries before and after it splits", () => {
  const keys = [
    "",
    "a",
    "ab",
    "\u{1f41f}",
    ...Array.from({ length: 40_000 }, (_, at) => `s/${at}`),
  ];
  const [sharded, model] = [new ShardedMap<number>(), new Map<string, number>()];
  for (const [at, key] of keys.entries()) {
    for (const map of [sharded, model]) {
      map.set(key, at);
      map.set(keys[at >> 1] as string, -at);
      if (at % 3 === 0) map.delete(keys[(at * 7) % keys.length] as string);
    }
  }
  expect(model.size).toBeGreaterThan(30_000);
  expect(sharded.size).toBe(model.size);
  expect(keys.filter((key) => sharded.get(key) !== model.get(key))).toEqual([]);
});
