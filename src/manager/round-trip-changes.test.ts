/** Checks that a new round trip does not hide another change to the node. */
import { expect, test } from "vitest";
import type { Node } from "../model/node.ts";
import { aNode } from "../model/testing/rows.ts";
import { changesOnlyRoundTrip } from "./round-trip-changes.ts";
import { testDescription } from "./testing/rows.ts";

const roundTrip = { medianMs: 40, variationMs: 5 };
const near = aNode("n", { description: testDescription({}) });
const distant = aNode("n", { description: testDescription({ roundTrip }) });
const renamed = aNode("n", { description: testDescription({ roundTrip, hostname: "other" }) });

test.each<[string, Node | null, Node | null, boolean]>([
  ["a node becomes distant", near, { ...distant, meta: { ...distant.meta, version: 99 } }, true],
  ["a node becomes near", distant, near, true],
  ["a node becomes ready and distant", { ...near, state: "down" }, distant, false],
  ["a node is renamed and becomes distant", near, renamed, false],
  ["a distant node sends its first description", { ...near, description: null }, distant, false],
  ["a distant node is added", null, distant, false],
  ["a distant node is removed", distant, null, false],
])("%s", (_name, before, after, expected) => {
  expect(changesOnlyRoundTrip({ table: "nodes", before, after })).toBe(expected);
});
