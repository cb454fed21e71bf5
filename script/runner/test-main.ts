/** The program behind `script/test`. */
import { randomInt } from "node:crypto";
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { print, runCommand, runMain } from "./command.ts";
import { excuses } from "./excuses.ts";
import { readInventory } from "./inventory.ts";
import { planRun } from "./plan.ts";
import { parseRequest, seedLimit, UsageError } from "./request.ts";
import { Steps } from "./steps.ts";
import { judge } from "./verdict.ts";

await runMain(async () => {
  const { env } = process;
  const asksForLong = env["SHOAL_LONG_TESTS"] === "1" ? ["--long"] : [];
  const request = parseRequest([...asksForLong, ...process.argv.slice(2)], env["SHOAL_TEST_SEED"]);
  const plan = planRun(request, readInventory());
  if (request.isListing) {
    for (const { path, filters = [] } of plan.files) print([path, ...filters].join(" "));
    return true;
  }
  if (plan.setup.length > 0 && !(await runCommand(["script/setup", ...plan.setup])).hasSucceeded) {
    throw new UsageError(
      'no test ran, because a program is missing. The quick tier does not need it: run "script/test".',
    );
  }

  const seed = request.seed ?? randomInt(seedLimit);
  env["SHOAL_TEST_SEED"] = String(seed);
  env["SIM_FROM"] ??= String(seed);
  env["SHOAL_LONG_TESTS"] = request.depth === "short" ? "0" : "1";
  env["SHOAL_SAMPLED_TESTS"] = request.depth === "sample" ? "1" : "0";
  print(`Seed: ${seed}`);
  const folder = mkdtempSync(join(tmpdir(), "shoal-test-"));
  const results = await new Steps(folder)
    .run(plan)
    .finally(() => rmSync(folder, { recursive: true, force: true }));

  const isStrict = env["SHOAL_STRICT"] === "1";
  const { summary, failures, total, hasPassed } = judge(results, { isStrict, excuses });
  const advice = [
    `To repeat this run, add --seed ${seed}.`,
    ...(hasPassed ? [] : [`Its log is kept in ${env["SHOAL_TEST_LOG"]}.`]),
  ].join("\n");
  print(`\n${summary}\n${advice}`);
  // .ci/run ends with the failures and the sum of the totals of its two runs.
  const reports = env["SHOAL_TEST_REPORTS"];
  if (reports === undefined) {
    print(`\n${total}`);
  } else {
    if (!hasPassed) appendFileSync(join(reports, "failures"), `\n${failures}${advice}\n`);
    appendFileSync(join(reports, "totals"), `${total}\n`);
  }
  return hasPassed;
});
