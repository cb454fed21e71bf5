import { expect, test } from "vitest";
import { formatPlan } from "./plan.ts";

test.each([
  ["the update would wait for a node or a volume", "needs new tasks"],
  ["the image has moved", "changed in place"],
])("a service without task changes and with the warning %j is %j", (Message, heading) => {
  const empty = { Changes: [], Tasks: [], Unschedulable: [] };
  const service = {
    ...empty,
    Name: "db",
    Action: "update",
    Warnings: [{ Kind: "other", Message }],
  };
  const plan = { Services: [service], Objects: [], Warnings: [], Fits: true, HasChanges: true };
  expect(formatPlan(plan as never, false)).toContain(`service db: ${heading}`);
});
