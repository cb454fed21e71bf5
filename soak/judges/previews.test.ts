/** The judges of expiry fail on bad input. */
import { expect, test } from "vitest";
import { checkPermanentRows, describeRemains } from "./previews.ts";

test("any object of a removed stack is a remainder, and none of a similar name", () => {
  expect(describeRemains("pr1", ["pr12", "pr12_data", "shop_db"])).toBeNull();
  expect(describeRemains("pr1", ["pr1", "pr1_data"])).toBe("these remain: pr1, pr1_data");
});

test("a permanent stack must have each of its rows", () => {
  expect(() => checkPermanentRows(["a", "b"], "a\nb\n")).not.toThrow();
  for (const text of ["a\n", null]) {
    expect(() => checkPermanentRows(["a", "b"], text)).toThrow("has lost rows");
  }
});
