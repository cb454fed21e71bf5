import { expect, test } from "vitest";
import { findUncopiedImage } from "./image-copies.ts";

test("an image must be on two managers, or on the only one", async () => {
  const judge = (managers: readonly string[], ...holders: readonly string[]) =>
    findUncopiedImage(["web@1"], managers, async (node) => holders.includes(node));
  expect(await judge(["m1", "m2", "m3"], "m1", "w1")).toBe("web@1 is on these managers: m1");
  expect(await judge(["m1"])).toBe("web@1 is on these managers: none");
  expect([await judge(["m1", "m2", "m3"], "m1", "m3"), await judge(["m1"], "m1")]).toEqual([
    null,
    null,
  ]);
});
