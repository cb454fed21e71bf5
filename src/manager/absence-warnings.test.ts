import { expect, test } from "vitest";
import type { Node } from "../model/node.ts";
import type { View } from "../store/types.ts";
import { absenceWarnings } from "./absence-warnings.ts";

function warn(...nodes: (readonly [string, Node["state"]])[]): readonly string[] {
  const rows = nodes.map(([id, state]) => ({ id, state, manager: id.startsWith("m") ? {} : null }));
  return absenceWarnings({ table: () => ({ all: () => rows }) } as unknown as View);
}

test("nodes that are ready or still joining cause no warning", () => {
  expect(warn(["m1", "ready"], ["w1", "unknown"])).toEqual([]);
});

test("a missing manager is named first, and a long list is cut", () => {
  const workers = [1, 2, 3, 4, 5].map((number) => [`w${number}`, "disconnected"] as const);
  expect(warn(...workers)[0]).not.toContain("quorum");
  expect(warn(...workers, ["m1", "down"])[0]).toMatch(
    /ready: m1 \(manager, down\), w1 \(worker, disconnected\), .* and 1 more\. .* quorum/,
  );
});
