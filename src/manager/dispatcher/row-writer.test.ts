// Checks that an isolated write is not delayed, and that writes under load share a proposal. The
// test advances the clock manually.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { silentLog } from "../../lib/log.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { createTestClock } from "../testing/clock.ts";
import { testNode } from "../testing/rows.ts";
import { writeIdleMs, writeWindowMs } from "./limits.ts";
import { createRowWriter } from "./row-writer.ts";

test("a write is batched only if another was proposed recently", async () => {
  const [clock, store] = [createTestClock(), createStore(controlFeatures)];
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
    ["c", 2 * writeIdleMs],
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
    [2 + 2 * writeIdleMs, 1],
  ]);
});
