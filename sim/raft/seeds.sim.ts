// Verifies that no seed violates an invariant. Runs RAFT_SEEDS seeds starting at RAFT_FROM (by
// default 200 from 1).
import { expect, test } from "vitest";
import { addCounts, createCounts } from "./counts.ts";
import { runRaftSeed } from "./simulation.ts";

const count = Number(process.env["RAFT_SEEDS"] ?? 200);
const from = Number(process.env["RAFT_FROM"] ?? 1);
/** The number of seeds per test. A failure reports its seed. */
const BLOCK = 20;
const blocks = Array.from({ length: Math.ceil(count / BLOCK) }, (_, at) => from + at * BLOCK);
const total = createCounts();

test.each(blocks)("twenty seeds starting at %i pass", async (first) => {
  for (let seed = first; seed < first + BLOCK; seed += 1) {
    const run = await runRaftSeed(seed);
    expect(run.violation, reproduceHint(seed)).toBeNull();
    expect(run.nodeTicks).toBeGreaterThan(0);
    addCounts(total, run.counts);
  }
});

test.runIf(count >= 200)("the seeds cover every kind of fault", () => {
  const rare = ["histories too expensive to check", "unrecoverable clusters"];
  const absent = Object.entries(total).filter(([name, n]) => n === 0 && !rare.includes(name));
  expect(absent).toEqual([]);
  expect(total["clusters healed"]).toBeGreaterThan(count * 0.8);
});

function reproduceHint(seed: number): string {
  return `reproduce: script/sim --from ${seed} --seeds 1`;
}
