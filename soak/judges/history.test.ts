import { expect, test } from "vitest";
import { compareRequestCounts } from "./history.ts";

test("requests that are missing or counted twice break the promise", () => {
  expect(compareRequestCounts(199, 200)).toBeNull();
  expect(compareRequestCounts(190, 200)).toBe("the history has 190 of 200 requests");
  expect(() => compareRequestCounts(210, 200)).toThrow("counts requests twice");
});
