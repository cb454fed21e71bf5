// Replays each seed that has ever found a fault.
import { expect, test } from "vitest";
import { formatCommand } from "./cases.ts";
import { knownSeeds } from "./known-seeds.ts";
import { runCase } from "./run-case.ts";

test.each(knownSeeds)("$simulator $seed: $fault", async (known) => {
  const failure = await runCase(known);
  expect(failure?.details, `reproduce: ${formatCommand(known)}`).toBeUndefined();
});
