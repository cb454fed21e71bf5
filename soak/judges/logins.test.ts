import { expect, test } from "vitest";
import { requireRefusal } from "./logins.ts";

test("only a failure with the expected reason is a refusal", () => {
  const judge = (code: number, err: string) => () =>
    requireRefusal({ code, out: "", err }, /refused/, "admitted");
  expect(judge(1, "login refused")).not.toThrow();
  expect(judge(0, "login refused")).toThrow("admitted");
  expect(judge(1, "cannot connect")).toThrow("admitted");
});
