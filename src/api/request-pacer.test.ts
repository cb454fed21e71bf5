import { expect, test } from "vitest";
import { RequestPacer } from "./request-pacer.ts";

test("a burst starts immediately, later requests are spaced out, and a long queue is refused", () => {
  const pacer = new RequestPacer(2);
  const reserve = (count: number, nowMs: number) =>
    Array.from({ length: count }, () => pacer.reserve(nowMs));
  expect(reserve(6, 0)).toEqual([0, 0, 500, 1_000, null, null]);
  expect(reserve(3, 1_000)).toEqual([500, 1_000, null]);
  expect(reserve(3, 60_000)).toEqual([0, 0, 500]);
});
