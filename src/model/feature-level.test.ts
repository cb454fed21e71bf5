import { expect, test } from "vitest";
import { currentLevel, featureLevels } from "./feature-level.ts";

/** Add the current level to this list when it has been released. */
const releasedLevels = [1, 2, 7, 15, 16];

test("a release has at most one new feature level", () => {
  expect(currentLevel).toBeLessThanOrEqual(Math.max(...releasedLevels) + 1);
});

test("the current level includes every feature and every release", () => {
  expect(currentLevel).toBe(Math.max(...Object.values(featureLevels), ...releasedLevels));
});
