/** Older data comes back under a service whose release steps have changed the newer data. */

import { describe, expect, test } from "vitest";
import { getText } from "../../../lib/advice.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { describeFailingRoute } from "../../http/control/failing-routes.ts";
import { defineStack, noOptions } from "../../stacks/backend/testing/stack-fixture.ts";
import { storeReport } from "../control/reports.ts";
import { adoptKeptCopy } from "../control/volumes.ts";
import { findCopy } from "../model/copies.ts";
import { keptCopyName } from "../model/kept-copy.ts";
import { newManagedVolume } from "../model/managed-volume.ts";
import { backupLabels, DataSwarm, siteFile } from "./testing/data-swarm.ts";

const lack = "the data of volume st_db lacks the release steps of service st_web";
const remedy =
  '"shoal stack deploy" for stack st, which runs the steps again even if nothing has changed';

/** Deploys app:1, takes a snapshot, and deploys app:2. */
async function migrate(migration = "step") {
  const swarm = new DataSwarm();
  await swarm.deployAtomically(siteFile("app:1", { migration }));
  const snapshot = await swarm.takeSnapshot();
  const file = siteFile("app:2", { migration });
  await swarm.deployAtomically(file);
  swarm.runs.length = 0;
  return { swarm, snapshot, file };
}

describe("a snapshot from before a migration", () => {
  test("is reported by the volume, the service and its failing route, and runs nothing", async () => {
    const { swarm, snapshot } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    expect(await swarm.missingSteps()).toEqual([`${lack}; run ${remedy}`]);
    expect(swarm.health("st_web")).toMatchObject({
      state: "degraded",
      error: lack,
      advice: `Run ${remedy}.`,
    });
    expect(swarm.health("st_db").state).toBe("healthy");
    const deployment = { stack: "st", revision: 2, goodRevision: 1 };
    const route = { route: "a.test", since: swarm.cluster.clock.now(), requests: 9, errors: 9 };
    const failing = { ...route, deployment, downServiceId: null };
    expect(getText(describeFailingRoute(swarm.view, swarm.service("st_web"), failing).remedy)).toBe(
      remedy,
    );
    expect(swarm.runs).toEqual([]);
  });

  test.each([
    ["shoal stack deploy", (swarm: DataSwarm, file: string) => swarm.deployAtomically(file)],
    ["--atomic=false", (swarm: DataSwarm, file: string) => swarm.deploy(file)],
    ["docker stack deploy", (swarm: DataSwarm) => swarm.update("st_web", (spec) => spec)],
  ])(
    "gets the steps once from an unchanged deployment, which replaces no task (%s)",
    async (_, deploy) => {
      const { swarm, snapshot, file } = await migrate();
      await swarm.restoreSnapshot(snapshot);
      const listTasks = () =>
        ["st_web", "st_db"].flatMap((name) => swarm.running(name).map(({ id }) => id));
      const tasks = listTasks();
      await deploy(swarm, file);
      expect([swarm.runs, await swarm.missingSteps()]).toEqual([["app:2"], []]);
      await deploy(swarm, file);
      expect([swarm.runs, listTasks()]).toEqual([["app:2"], tasks]);
      expect(swarm.health("st_web").state).toBe("healthy");
      expect((await swarm.backend.stacks.history("st")).at(-1)?.Outcome).toBe("deployed");
    },
  );

  test("is explained as soon as the restore has ended, although verdicts are cached", async () => {
    const { swarm, snapshot } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    swarm.setVolume("st_db", { state: "activating" });
    expect(swarm.health("st_web").state).toBe("healthy");
    swarm.setVolume("st_db", { state: "ready" });
    expect(swarm.health("st_web").state).toBe("degraded");
  });

  test("appears in the plan and in the result of the deployment", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    const plan = await swarm.plan(file);
    expect(plan.HasChanges).toBe(true);
    expect(plan.Services.find(({ Name }) => Name === "st_web")).toMatchObject({
      Action: "update",
      Tasks: [],
      Warnings: [{ Message: `1 release step runs first, because ${lack}` }],
    });
    const { Steps } = await swarm.deployAtomically(file);
    expect(Steps.flatMap(({ Name, RepeatsSteps }) => (RepeatsSteps ? Name : []))).toEqual([
      "st_web",
    ]);
    expect((await swarm.plan(file)).HasChanges).toBe(false);
  });

  test("gets no second run from a repeated command, and none from scaling", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    await swarm.update("st_web", (spec) => ({
      ...spec,
      mode: { kind: "replicated", replicas: 3 },
    }));
    expect(swarm.runs).toEqual([]);
    for (let count = 0; count < 3; count += 1) {
      await swarm.backend.stacks.deploy(defineStack(file), noOptions);
      await swarm.cluster.clock.advance(200);
    }
    await swarm.settle();
    expect(swarm.runs).toEqual(["app:2"]);
  });

  test("still lacks steps that fail, which stop no task and wait for the next request", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    const tasks = swarm.running("st_web").map(({ id }) => id);
    swarm.failsSteps = true;
    await swarm.deployAtomically(file);
    await swarm.settle();
    expect([swarm.runs, swarm.health("st_web").error]).toEqual([["app:2"], lack]);
    swarm.failsSteps = false;
    await swarm.deployAtomically(file);
    expect([swarm.runs.length, await swarm.missingSteps()]).toEqual([2, []]);
    expect(swarm.running("st_web").map(({ id }) => id)).toEqual(tasks);
  });

  test.each(["before", "after"])("lacks nothing with a rollback %s the restore", async (order) => {
    const { swarm, snapshot } = await migrate();
    if (order === "after") await swarm.restoreSnapshot(snapshot);
    const { meta, spec } = swarm.service("st_web");
    const options = { rollback: true, registryAuthFrom: "spec" } as const;
    await swarm.backend.services.update("st_web", meta.version, spec, options);
    await swarm.settle();
    if (order === "before") await swarm.restoreSnapshot(snapshot);
    expect([await swarm.missingSteps(), swarm.runs]).toEqual([[], []]);
  });

  test("passes the lack on to its own snapshots, although they are newer than the steps", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    const lacking = await swarm.takeSnapshot();
    await swarm.deployAtomically(file);
    const migrated = await swarm.takeSnapshot();
    await swarm.restoreSnapshot(lacking);
    expect(await swarm.missingSteps()).toHaveLength(1);
    await swarm.restoreSnapshot(migrated);
    expect(await swarm.missingSteps()).toEqual([]);
  });

  test("lacks the run of an awaited job until the next deployment", async () => {
    const { swarm, snapshot, file } = await migrate("job");
    await swarm.restoreSnapshot(snapshot);
    const error = "the data of volume st_db lacks the last run of service st_migrate";
    expect(swarm.health("st_web")).toMatchObject({ state: "degraded", error });
    await swarm.deployAtomically(file);
    expect([swarm.runs, swarm.health("st_web").state]).toEqual([["app:2"], "healthy"]);
    // The same job runs with every deployment, which does not outdate a snapshot.
    const migrated = await swarm.takeSnapshot();
    await swarm.deployAtomically(file);
    await swarm.restoreSnapshot(migrated);
    expect(await swarm.missingSteps()).toEqual([]);
  });

  test("is repaired by a deployer", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    const user = {
      name: "ci",
      role: "deployer",
      stacks: ["st"],
      ports: [],
      grants: ["managers"],
      shares: ["backup:offsite"],
    } as const;
    await swarm.addUser(user).stacks.deploy(defineStack(file), noOptions);
    await swarm.settle();
    expect([swarm.runs, await swarm.missingSteps()]).toEqual([["app:2"], []]);
  });
});

describe("with an earlier release", () => {
  test("the time of a snapshot decides, also for steps that this release has not seen", async () => {
    const { swarm, snapshot } = await migrate();
    const later = await swarm.takeSnapshot();
    const { passedSteps: _, ...row } = swarm.service("st_web");
    swarm.commit({ ...updateRow("services", swarm.service("st_web"), {}), row } as never);
    swarm.commit(updateRow("services", swarm.service("st_web"), { stepsAbortedVersion: 1 }));
    await swarm.settle();
    await swarm.restoreSnapshot({ ...later, steps: undefined });
    expect(await swarm.missingSteps()).toEqual([]);
    await swarm.restoreSnapshot({ ...snapshot, steps: undefined });
    expect(swarm.health("st_web").error).toMatch(/st_db probably lacks the release steps/);
  });

  test("on a manager, no step is repeated, because that manager would not record it", async () => {
    const { swarm, snapshot, file } = await migrate();
    const manager = { raftId: 1, address: "n1", reachability: "reachable" } as never;
    swarm.cluster.setNode("n1", { manager });
    swarm.setLevel("n1", featureLevels.safeEdits - 1);
    await swarm.restoreSnapshot(snapshot);
    await swarm.deploy(file);
    expect(swarm.runs).toEqual([]);
    swarm.setLevel("n1");
    expect(await swarm.missingSteps()).toHaveLength(1);
  });
});

describe("other ways in which the data changes", () => {
  test.each([
    ["before", 1],
    ["after", 0],
  ])("the promotion of a standby copy from %s the migration", async (order, count) => {
    const swarm = new DataSwarm();
    const labels = "shoal.volume.standby: 1m";
    const finishRun = () => {
      const volume = swarm.volume();
      const { nodeId = "" } = findCopy(volume, "next-standby") ?? {};
      const run = {
        volumeId: volume.id,
        runId: volume.standbyRuns.runId ?? "",
        error: null,
        ageMs: 0,
      };
      swarm.commit(
        storeReport({ kind: "standby", ...run }, nodeId, swarm.view, swarm.cluster.clock.now()),
      );
    };
    for (const image of ["app:1", "app:2"]) {
      await swarm.deployAtomically(siteFile(image, { labels }));
      if (image === "app:2" && order === "before") break;
      // The first run has begun before the steps.
      finishRun();
      await swarm.settle();
      finishRun();
    }
    swarm.cluster.offlineNodes.add(swarm.volume().nodeId ?? "");
    swarm.cluster.setNode(swarm.volume().nodeId ?? "", { state: "down" });
    await swarm.backend.managedVolumes.promote("st_db");
    await swarm.settle();
    expect(swarm.volume()).toMatchObject({ state: "ready", generation: 2 });
    expect(await swarm.missingSteps()).toHaveLength(count);
  });

  test("each kept copy has its own steps", async () => {
    const { swarm, snapshot } = await migrate();
    const switchTo = async ({ copyId, nodeId }: { copyId: string; nodeId: string | null }) => {
      const name = keptCopyName("st_db", copyId);
      const keptFrom = { name: "st_db", at: swarm.cluster.clock.now() };
      const fields = { id: name, name, labels: {}, copyId: swarm.random.id(), nodeId, keptFrom };
      swarm.commit(insertRow("volumes", newManagedVolume({ ...fields, state: "ready" })));
      swarm.cluster.proposer.commit(adoptKeptCopy(swarm.view, "st_db", name).group);
      await swarm.settle();
    };
    const migrated = swarm.volume();
    await swarm.restoreSnapshot(snapshot);
    const restored = swarm.volume();
    await switchTo(migrated);
    expect(await swarm.missingSteps()).toEqual([]);
    await switchTo(restored);
    expect(await swarm.missingSteps()).toHaveLength(1);
  });

  test("a move keeps the lack, and a forgotten volume lacks all steps", async () => {
    const { swarm, snapshot, file } = await migrate();
    await swarm.restoreSnapshot(snapshot);
    await swarm.backend.managedVolumes.move("st_db", null);
    await swarm.settle();
    expect([swarm.volume().generation, (await swarm.missingSteps())?.length]).toEqual([3, 1]);
    await swarm.deployAtomically(file);
    swarm.cluster.offlineNodes.add(swarm.volume().nodeId ?? "");
    swarm.cluster.setNode(swarm.volume().nodeId ?? "", { state: "down" });
    await swarm.backend.managedVolumes.forget("st_db", true);
    await swarm.settle();
    expect(swarm.health("st_web").error).toBe(lack);
  });

  test("a copy lacks the steps of a running service, but not those that were deployed with it", async () => {
    const swarm = new DataSwarm();
    const file = siteFile("app:1", { labels: `${backupLabels}, shoal.volume.from: shop_db` });
    await swarm.deployAtomically(file);
    expect([swarm.runs, await swarm.missingSteps()]).toEqual([["app:1"], []]);
    swarm.backUp("b");
    await swarm.deployAtomically(
      file.replace("'db:/data'", "'copy:/data'").replace("  db: {labels", "  copy: {labels"),
    );
    expect(await swarm.missingSteps("st_copy")).toHaveLength(1);
  });
});
