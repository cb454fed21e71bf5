import { expect, test } from "vitest";
import type { FinalOutcome } from "../../src/features/stacks/model/deployment.ts";
import type { RevisionJson } from "../../src/features/stacks/model/stack-plan.ts";
import {
  checkAlerts,
  checkDashboard,
  checkExplanation,
  checkWait,
  DeploymentJudge,
} from "./deployments.ts";

const at = "2026-01-01T00:00:00Z";

function history(result: FinalOutcome | null, Outcome: string = result ?? "updating") {
  const Result = result && { Outcome: result, EndedAt: at };
  const Deployment = { Phases: [], Members: [], Hold: null, Failure: null, Result };
  return [
    { Revision: 1, CreatedAt: at, Outcome, Details: "", Deployment } as unknown as RevisionJson,
  ];
}

test.for<[FinalOutcome | null, FinalOutcome | null, boolean]>([
  [null, "deployed", true],
  ["deployed", "deployed", true],
  ["deployed", "failed", false],
  ["failed", null, false],
])("the result %s may become %s: %s", ([first, second, isKept]) => {
  const judge = new DeploymentJudge();
  judge.checkHistory("shop", history(first));
  const check = () => judge.checkHistory("shop", history(second));
  if (isKept) expect(check).not.toThrow();
  else expect(check).toThrow("a result has changed");
});

const explained = { Stack: "shop", Revision: 1, Outcome: "deployed", FailedService: "" };
const Subject = { Kind: "stack", ID: "", Name: "shop", Stack: "shop" } as const;
const alert = {
  Subject,
  Cause: "revision 1 of stack shop was not undone; it crashed",
  StartedAt: at,
};

test.for<[string, FinalOutcome, (revisions: RevisionJson[]) => void]>([
  [
    "a wait that succeeds",
    "deployed",
    (all) => checkWait([], all, { code: 0, out: "Stack shop converged\n", err: "" }),
  ],
  [
    "a wait that fails",
    "failed",
    (all) => checkWait([], all, { code: 1, out: "", err: "stack shop failed: web" }),
  ],
  ["service explain", "deployed", (all) => checkExplanation("shop", all, explained)],
  ["an alert", "failed", (all) => checkAlerts("shop", all, [alert])],
])("%s must agree with the result", ([, result, check]) => {
  expect(() => check(history(result))).not.toThrow();
  expect(() => check(history(result === "failed" ? "deployed" : "failed"))).toThrow();
});

test("the history and the dashboard must agree with the result", () => {
  const wrong = history("failed", "deployed");
  expect(() => new DeploymentJudge().checkHistory("shop", wrong)).toThrow("ignores a result");
  expect(() => checkDashboard("shop", wrong)).toThrow("the dashboard reports another result");
  expect(() => checkDashboard("shop", history("failed"))).not.toThrow();
});
