// Verifies whom the soak blames for a change to another stack during a deployer's command.
import { expect, test } from "vitest";
import { Episode, parseSteps } from "../soak/episode.ts";
import { describeFailure } from "../soak/report.ts";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Call, Site } from "../soak/site.ts";

const seed = 737510649;
/** The admin's atomic deployment has a broken migration, and the deployer's rollback is refused. */
const steps = parseSteps(
  "deploy:shop_ops:891903,deploy:blog:268355,start-atomic-release:shop_ops:962742,roll-back-stack:blog:123680",
);

/** Runs the steps, and `meanwhile` before the deployer's rollback returns. */
function runSteps(meanwhile: (site: Site, call: Call) => Promise<unknown>) {
  return runOnSimulatedSite(seed, (site) => {
    const run = site.run.bind(site);
    site.run = async (call) => {
      const outcome = await run(call);
      if (call.user === "ben" && call.words.includes("rollback")) await meanwhile(site, call);
      return outcome;
    };
    return new Episode(site, { seed, steps }).run();
  });
}

test("a deployer is not blamed when the leader restores the job of another stack", async () => {
  const jobs: unknown[] = [];
  const result = await runSteps(async (site, { node }) => {
    const readJob = () => site.get<{ Spec: object }>(node, "/services/shop_ops_nightly");
    jobs.push((await readJob()).Spec);
    await site.sleep(20_000);
    jobs.push((await readJob()).Spec);
  });
  expect(describeFailure(result, "script/soak --simulator")).toBe("");
  expect(jobs).toHaveLength(2);
  expect(jobs[1]).not.toEqual(jobs[0]);
});

test("a deployer's write during that deployment is reported with its field and its revision", async () => {
  const { broken } = await runSteps(async (site, call) => {
    const line = "shoal service update -d --no-resolve-image --label-add owner=ben shop_ops_db";
    await site.run({ ...call, user: "root", words: line.split(" ") });
    // The access rules refuse a deployer, so the test changes the author of an admin's revision.
    const get = site.get.bind(site);
    site.get = async <T>(node: string, path: string) => {
      const rows = await get<object[]>(node, path);
      const isHistory = /\/services\/\w+\/history$/.test(path);
      return (isHistory ? rows.map((row) => ({ ...row, User: "ben" })) : rows) as T;
    };
  });
  expect(broken?.summary).toBe("a deployer changed another stack");
  expect(broken?.message).toMatch(
    /shop_ops_db:\n {2}Spec.Labels.owner: absent -> "ben"\n( {2}.*\n)* {2}Written by ben: revision 2 /,
  );
});
