/**
 * Checks that a constraint key causes a warning if and only if the scheduler does not support it.
 */
import { expect, test } from "vitest";
import { aNode } from "../model/testing/rows.ts";
import { nodeValue } from "./constraint.ts";
import { constraintWarnings } from "./constraint-warnings.ts";

test.each([
  ["node.id", true],
  ["node.hostname", true],
  ["node.ip", true],
  ["Node.Role", true],
  ["node.platform.os", true],
  ["node.platform.arch", true],
  ["node.labels.zone", true],
  ["ENGINE.labels.zone", true],
  ["node.labels.", false],
  ["node.lables.zone", false],
  ["role", false],
])("%s is known: %s", (key, isKnown) => {
  const constraint = { key, operator: "==", value: "x" } as const;
  expect(nodeValue(constraint, aNode("n")) !== null).toBe(isKnown);
  const warning = expect.stringContaining(`"${key}" is unknown, so no node matches it`);
  expect(constraintWarnings([constraint])).toEqual(isKnown ? [] : [warning]);
});
