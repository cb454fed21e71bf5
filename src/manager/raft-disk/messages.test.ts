import { expect, test } from "vitest";
import { restrictionText } from "./messages.ts";

test.for([
  ["ok", true],
  ["slow", true],
  ["full", false],
] as const)("a refusal by a manager whose disk is %s says where to free space", ([state, asks]) => {
  for (const mode of ["restricted", "removals-only"] as const) {
    const text = restrictionText({ state, mode, error: null, peers: new Map() }) ?? "";
    expect(text).toContain(asks ? "another manager's" : "this manager's");
    expect(text.includes("`docker info` on the leader names that manager.")).toBe(asks);
  }
});
