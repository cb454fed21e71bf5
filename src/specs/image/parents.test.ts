import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findInvalidLinks, isValidParent } from "./parents.ts";

test("the repair drops exactly the links that could not be stored", async () => {
  // Each entry is the index of the parent. An index past the end is a missing image.
  const graphs = fc.array(fc.option(fc.nat(8)), { maxLength: 8 });
  await fc.assert(
    fc.property(graphs, (indexes) => {
      const parents = new Map(indexes.map((to, from) => [`${from}`, to === null ? null : `${to}`]));
      const findParent = (id: string) => parents.get(id);
      const wanted = [...parents].flatMap(([id, parent]) =>
        parent === null || isValidParent(id, parent, findParent) ? [] : [id],
      );
      expect(findInvalidLinks(parents.keys(), findParent).toSorted()).toEqual(wanted);
    }),
    { numRuns: 1_000 },
  );
});
