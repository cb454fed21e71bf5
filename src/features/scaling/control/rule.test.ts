import { expect, test } from "vitest";
import { computeFromTasks, computeFromTotal, limitGrowth } from "./rule.ts";

// The target is 0.5 cores, and a busy task uses 1.
test.each([
  ["grows in proportion", 3, [0.6, 0.8, 1], 0, 0, 5],
  ["shrinks in proportion", 5, [0.1, 0.3, 0.5, 0.25, 0.25], 0, 0, 3],
  ["adds no task for a rounding error", 3, [0.1, 0.2, 0.7], 0, 0, 2],
  ["stays at 10 % above the target", 2, [0.55, 0.55], 0, 0, 2],
  ["stays at 10 % below the target", 20, Array(20).fill(0.45), 0, 0, 20],
  ["grows just above the tolerance", 2, [0.56, 0.56], 0, 0, 3],
  ["wants nothing without load", 2, [0, 0], 0, 0, 0],
  ["counts a starting task as idle on the way up", 3, [1, 1], 0, 1, 4],
  ["stays if starting tasks will absorb the load", 4, [1, 1], 0, 2, 4],
  ["stays if starting tasks turn the direction", 4, [0.8], 0, 3, 4],
  ["ignores a starting task on the way down", 5, [0.2, 0.2, 0.2], 0, 2, 2],
  ["counts a missing task as idle on the way up", 3, [1.2, 1.2], 1, 0, 5],
  ["stays if missing tasks turn growth around", 4, [0.9], 3, 0, 4],
  ["counts a missing task as busy on the way down", 4, [0.1, 0.1, 0.1], 1, 0, 3],
  ["stays if missing tasks turn shrinking around", 3, [0.1], 2, 0, 3],
  ["stays if a missing task brings the load within the tolerance", 3, [0.25, 0.25], 1, 0, 3],
  ["does not grow for the additional tasks of an update", 2, [0.4, 0.4, 0.4, 0.4], 0, 0, 2],
] as const)("computeFromTasks %s", (_name, current, measured, missing, starting, wanted) => {
  expect(computeFromTasks(current, 0.5, { measured, missing, starting, busy: 1 })).toBe(wanted);
});

test.each([
  [2, 100, 4],
  [4, 132, 4],
  [4, 133, 5],
  [20, 540, 20],
  [4, 61, 3],
  [4, 0, 0],
])(
  "computeFromTotal with %i tasks, a total of %i and a target of 30 gives %i",
  (current, total, wanted) => {
    expect(computeFromTotal(current, 30, total)).toBe(wanted);
  },
);

test("limitGrowth adds 4 tasks or doubles the count, whichever is more", () => {
  expect([1, 4, 10].map((current) => limitGrowth(current, 100))).toEqual([5, 8, 20]);
  expect(limitGrowth(10, 11)).toBe(11);
});
