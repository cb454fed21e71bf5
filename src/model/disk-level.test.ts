import { expect, test } from "vitest";
import { diskLevel } from "./disk-level.ts";

const mebibyte = 1024 * 1024;

test.each([
  [600, 200, "enough", "enough"],
  [600, 100, "enough", "enough"],
  [600, 100, "low", "low"],
  [600, 89, "enough", "low"],
  [600, 35, "low", "low"],
  [600, 35, "full", "full"],
  [600, 29, "enough", "full"],
  [600, 50, "full", "low"],
  [1_000_000, 30_000, "enough", "enough"],
  [1_000_000, 3_000, "enough", "low"],
  [1_000_000, 2_000, "enough", "full"],
] as const)(
  "a disk of %i MiB with %i MiB free that was %s is %s",
  (size, free, previous, level) => {
    const space = { sizeBytes: size * mebibyte, availableBytes: free * mebibyte };
    expect(diskLevel(space, previous)).toBe(level);
  },
);
