import { expect, test } from "vitest";
import { describeTimes, findBudget, referenceMachine } from "./budget.ts";
import { mergeDurations } from "./durations.ts";
import { parseRequest } from "./request.ts";

const times = { totalSeconds: 660, partSeconds: new Map([["unit", 330]] as const) };
const { cpus, calibrationMs } = referenceMachine;

test.each([
  [{ cpus, calibrationMs }, "5.5 of 5.0", "11.0 of 10.0", "unit, total"],
  [{ cpus, calibrationMs: 2 * calibrationMs }, "5.5 of 10.0", "11.0 of 20.0", null],
  [{ cpus: 4 * cpus, calibrationMs: 2 * calibrationMs }, "5.5 of 10.0", "11.0 of 5.0", "total"],
])("the budget is scaled for %j", (machine, unit, total, exceeded) => {
  const text = describeTimes(times, { unit: 5, total: 10 }, machine);
  expect(text).toMatch(new RegExp(`unit +${unit}\n +total +${total}`));
  expect(/^Warning: .*: (.*)\.$/m.exec(text)?.[1] ?? null).toBe(exceeded);
});

test.each([
  ["", true],
  ["--all --share commit", true],
  ["--long", false],
  ["--all --shard 1/2", false],
  ["volumes", false],
])("script/test %s has a budget: %s", (line, hasBudget) => {
  expect("total" in findBudget(parseRequest(line.split(" ").filter(Boolean)))).toBe(hasBudget);
});

test("a record replaces what was measured, and drops quick and deleted files", () => {
  const recorded = { short: { gone: 9, kept: 9, quick: 9, slow: 9 }, sample: { slow: 50 } };
  const merged = mergeDurations(
    recorded,
    [
      { name: "quick", kind: "unit", depth: "short", seconds: 0.2 },
      { name: "slow", kind: "cluster", depth: "short", seconds: 19.5 },
    ],
    (name) => name !== "gone",
  );
  expect(merged).toEqual({ short: { kept: 9, slow: 20 }, sample: { slow: 50 } });
});
