import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runToCompletion, sortInSteps } from "./steps.ts";

test("sorting in steps gives the result of a stable sort", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(20), { maxLength: 3_000, size: "max" }), (keys) => {
      const items = keys.map((key, at) => ({ key, at }));
      const compare = (a: { key: number }, b: { key: number }) => a.key - b.key;
      expect(runToCompletion(sortInSteps(items, compare))).toEqual(items.toSorted(compare));
    }),
    { numRuns: 20 },
  );
});
