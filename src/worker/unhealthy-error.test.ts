import { expect, test } from "vitest";
import type { Container } from "../model/container.ts";
import { parseTaskReason } from "../model/status-text.ts";
import { describeUnhealthy } from "./unhealthy-error.ts";

function describe(...results: readonly (readonly [exitCode: number, output: string])[]): string {
  return describeUnhealthy({
    healthcheck: { test: ["CMD", "pg_isready"] },
    health: { results: results.map(([exitCode, output]) => ({ exitCode, output })) },
  } as unknown as Container);
}

test.each([
  [
    2,
    "/run/postgresql:5432 - no response\n",
    "the health check exited with code 2: /run/postgresql:5432 - no response",
  ],
  [1, " \n", "the health check exited with code 1 and printed nothing"],
  [1, "\x1b[31mone\x1b[0m\r\ntwo\x07\0", "the health check exited with code 1: one two"],
  [-1, "Health check exceeded timeout (3s)", "Health check exceeded timeout (3s)"],
  [-1, 'exec: "curl": executable file not found', 'exec: "curl": executable file not found'],
])("the error has the last failure, with the code %i and the output %j", (code, output, text) => {
  expect(describe([1, "earlier"], [code, output], [0, "later"])).toBe(
    `task: unhealthy container: ${text}`,
  );
});

test("without a result, the error is Docker's", () => {
  expect(describe()).toBe("task: unhealthy container");
});

test("a long output keeps its end", () => {
  const error = describe([1, `${"😀".repeat(2_000)} the cause.`]);
  expect(error).toMatch(/code 1: \.\.\..*the cause\.$/);
  expect(error.length).toBeLessThan(600);
  expect(error.isWellFormed()).toBe(true);
});

test("the output is not mistaken for another reason", () => {
  expect(parseTaskReason(describe([1, "the pool cannot start tasks"]))).toEqual({
    kind: "unhealthy",
  });
});
