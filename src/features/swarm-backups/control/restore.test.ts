/** Restores a simulated swarm on new nodes, and reads the report of `shoal swarm create --restore`. */
import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import type { RouteStatus } from "../../http/model/status.ts";
import { defineStack, noOptions } from "../../stacks/backend/testing/stack-fixture.ts";
import { DataSwarm, siteFile } from "../../volumes/backend/testing/data-swarm.ts";
import type { BackupSnapshot } from "../../volumes/model/backup-snapshot.ts";
import { describeShortfalls, listResults } from "../cli/report.ts";
import type { RestorePlan } from "../model/plan.ts";
import { describeRestore, releaseTasks, restoreVolume } from "./progress.ts";
import { rebuildSwarm } from "./rebuild.ts";

/** Returns the rows of the report by their subject. */
async function restore(swarm: DataSwarm, snapshot: BackupSnapshot, isDrill: boolean) {
  const { cluster, random } = swarm;
  const { clock, proposer } = cluster;
  const planned = { name: "st_db", secretId: "offsite", snapshot, hostname: "n1" };
  const state = { id: "a", time: clock.now(), sizeBytes: 1 };
  const plan = {
    isDrill,
    state,
    images: [],
    volumes: [planned],
    nodeLabels: [],
  } as unknown as RestorePlan;
  for (const group of rebuildSwarm(swarm.view, plan, "", clock.now(), random)) {
    if (group.length > 0) proposer.commit(group);
  }
  await clock.advance(5_000);
  for (const id of ["n1", "n2", "n3"]) {
    cluster.addNodes(id);
    cluster.setNode(id, {
      description: testDescription({ hostname: id, featureLevel: currentLevel }),
    });
  }
  proposer.commit(restoreVolume(swarm.view, planned, clock.now(), random));
  proposer.commit(releaseTasks(swarm.view));
  await swarm.settle();
  await swarm.settle();
  const status = runToCompletion(describeRestore(swarm.view, clock.now()));
  const routes = status.Services.filter(({ Name }) => Name.endsWith("_web")).map(({ Name }) => ({
    URL: Name,
    Service: Name,
    State: swarm.running(Name).length > 0 ? "serving" : "waiting",
    Problems: [],
  }));
  const rows = listResults(status, routes as unknown as RouteStatus[]);
  return {
    outcomes: Object.fromEntries(rows.map(({ subject, outcome }) => [subject, outcome])),
    message: (subject: string) => rows.find((row) => row.subject === subject)?.message,
    shortfalls: describeShortfalls(rows, isDrill),
  };
}

describe.each([
  ["a drill", true],
  ["a restore", false],
])("%s", (_, isDrill) => {
  test.each(["step", "job"])(
    "names a site whose data lacks its migration (%s)",
    async (migration) => {
      const swarm = new DataSwarm();
      await swarm.deployAtomically(siteFile("app:1", { migration }));
      const snapshot = await swarm.takeSnapshot();
      await swarm.deployAtomically(siteFile("app:2", { migration }));
      const { outcomes, message, shortfalls } = await restore(swarm, snapshot, isDrill);
      expect(outcomes).toMatchObject({
        "service st_db": "ok",
        "service st_web": "needs steps",
        "route st_web": "needs steps",
      });
      expect(message("service st_web")).toMatch(
        /^the data of volume st_db lacks the .*; 2 of 2 tasks/,
      );
      expect(shortfalls).toEqual([expect.stringContaining('"shoal stack deploy"')]);
      expect(swarm.runs).toEqual(["app:1", "app:2"]);
      if (isDrill) return;
      await swarm.deployAtomically(siteFile("app:2", { migration }));
      expect([swarm.runs.length, swarm.health("st_web").state]).toEqual([3, "healthy"]);
    },
  );

  test("leaves a preview out", async () => {
    const swarm = new DataSwarm();
    await swarm.deployAtomically(siteFile("app:1"));
    const snapshot = await swarm.takeSnapshot();
    const deploy = (name: string, file: string) =>
      swarm.backend.stacks.deploy(
        { ...defineStack(file, false, name), expires: 86_400_000 },
        noOptions,
      );
    await deploy("pr-1", siteFile("app:2", { labels: "shoal.volume.from: st_db" }));
    await deploy("pr-2", "services: {web: {image: 'app:crash'}, docs: {image: 'docs:1'}}");
    await swarm.settle();
    const { outcomes, message, shortfalls } = await restore(swarm, snapshot, isDrill);
    expect(shortfalls).toEqual([]);
    expect(outcomes).toMatchObject({
      "service st_web": "ok",
      "service pr-1_db": "left out",
      "service pr-1_web": "left out",
      "route pr-1_web": "left out",
      "service pr-2_web": "left out",
      "service pr-2_docs": "ok",
    });
    expect(message("service pr-1_web")).toContain('run "shoal stack rm --volumes pr-1"');
  });

  const none = { migration: "none" };
  const startFirst = { ...none, deploy: "update_config: {order: start-first}" };
  test.each([
    ["a paused update", "app:crash", startFirst, false],
    ["a paused update that has stopped a task", "app:crash", none, false],
    ["held canaries", "app:2", { ...none, webLabels: "shoal.canary: '1'" }, false],
    ["a running release step", "app:slow", {}, false],
    ["a running migration job", "app:slow", { migration: "job" }, false],
    ["an atomic deployment in its steps", "app:slow", {}, true],
    ["an atomic deployment in its job", "app:slow", { migration: "job" }, true],
    [
      "an atomic deployment with canaries",
      "app:2",
      { ...none, webLabels: "shoal.canary: '1'" },
      true,
    ],
  ])("starts the version that was serving during %s", async (_, image, options, isAtomic) => {
    const swarm = new DataSwarm();
    await swarm.deployAtomically(siteFile("app:1", options));
    const snapshot = await swarm.takeSnapshot();
    await (isAtomic
      ? swarm.deployAtomically(siteFile(image, options))
      : swarm.deploy(siteFile(image, options)));
    expect(swarm.service("st_web").spec.task.container.image).toBe(image);
    swarm.runs.length = 0;
    const { shortfalls, outcomes } = await restore(swarm, snapshot, isDrill);
    expect(swarm.running("st_web").map(({ spec }) => spec.container.image)).toEqual([
      "app:1",
      "app:1",
    ]);
    expect(outcomes["service st_web"]).toBe("ok");
    expect([shortfalls, swarm.runs]).toEqual([[], []]);
  });
});
