// Goal: a lone write does not wait, and writes under load share a proposal. Method: a clock moved by hand.
import { expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { createTestClock } from "../testing/clock.ts";
import { testNode } from "../testing/rows.ts";
import { writeQuietMs, writeWindowMs } from "./limits.ts";
import { createRowWriter } from "./row-writer.ts";

test("a write waits for others only where one was proposed lately", async () => {
  const [clock, store] = [createTestClock(), createStore()];
  const began = clock.now();
  const proposals: (readonly [atMs: number, rows: number])[] = [];
  const writer = createRowWriter({
    store,
    clock,
    log: silentLog,
    proposer: {
      async propose(groups) {
        proposals.push([clock.now() - began, groups.length]);
        return {
          index: 1,
          proposalId: "p",
          changes: [],
          results: groups.map(() => ({ ok: true })),
        };
      },
    },
  });
  for (const [id, thenMs] of [
    ["a", 1],
    ["b", 1],
    ["c", 2 * writeQuietMs],
    ["d", 1],
  ] as const) {
    writer.write(
      id,
      () => insertRow("nodes", testNode(id)),
      () => {},
    );
    await clock.advance(thenMs);
  }
  expect(proposals).toEqual([
    [0, 1],
    [1 + writeWindowMs, 2],
    [2 + 2 * writeQuietMs, 1],
  ]);
});
