/** Runs a few fixed seeds of the differential tester against a real node and dockerd. */
import { expect, test } from "vitest";
import { missingFor } from "../../conformance/clients/engines.ts";
import { runDifferential } from "../../conformance/differential/run.ts";

const missing = missingFor("dockerd");
const hasDockerd = missing === null;
if (!hasDockerd) process.stderr.write(`SKIPPED: the differential test, because ${missing}\n`);

test.skipIf(!hasDockerd)("Shoal and dockerd differ only as documented", async () => {
  const lines: string[] = [];
  // Four of these seeds send raw requests.
  const settings = { from: 16, seeds: 12, jobs: 1, shrinkMax: 0 };
  const summary = await runDifferential(settings, (line) => lines.push(line));
  expect(summary, lines.join("\n")).toMatchObject({ seeds: settings.seeds, failed: [] });
  expect(summary.steps).toBeGreaterThan(5 * settings.seeds);
});
