/** The short form of `script/soak`: one episode on five real nodes, in about three minutes. */
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { NodeSoak } from "../../soak/nodes/soak.ts";
import { describeFailure } from "../../soak/report.ts";
import { isLong } from "../lib/command.ts";

/** This seed selects all themes except routes and releases, so it also builds projects. */
const seed = 7;
const steps = { countMax: Number.POSITIVE_INFINITY, durationMs: 120_000 };
const soak = new NodeSoak({ earlierPrograms: null });

afterAll(() => soak.close());

test.runIf(isLong)("a generated operator breaks no promise", { timeout: 900_000 }, async () => {
  const result = await soak.run({ seed, steps }, join(tmpdir(), `shoal-soak-${seed}-nodes.log`));

  expect(describeFailure(result, "script/soak")).toBe("");
  expect(result.steps.length).toBeGreaterThan(3);
  expect(result.counts.rows).toBeGreaterThan(0);
});
