/** Checks that sorting in time slices gives the same order as the built-in sort. */
import { expect, test } from "vitest";
import { sortedInSlices } from "./sliced-sort.ts";
import { TimeSlices } from "./time-slices.ts";

test.each([0, 1, 4_096, 4_097, 30_001])("sorts %i strings", async (length) => {
  const texts = Array.from({ length }, (_, at) => ((at * 7_919) % 10_007).toString(36));
  expect(await sortedInSlices(texts, new TimeSlices())).toEqual(texts.toSorted());
});
