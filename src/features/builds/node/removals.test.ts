import { expect, test } from "vitest";
import { describeRemovals } from "./removals.ts";

test("a notice adds up each kind, and leaves out small amounts unless revisions are affected", () => {
  const cache = { kind: "build cache", bytes: 600_000 } as const;
  expect(describeRemovals([cache])).toBeNull();
  expect(describeRemovals([cache, cache, { kind: "image of old revisions", bytes: 500 }])).toMatch(
    /removed 1.2 MB of build cache, 500 B of images of old revisions; .* no longer be restored/,
  );
});
