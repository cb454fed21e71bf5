import { describe, expect, onTestFinished, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { Labels } from "../../../model/stored.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { withSchedule } from "../../volumes/control/backups/controller.ts";
import { findSecret, hasBackups } from "../../volumes/control/backups/jobs.ts";
import { createCluster, follow, spec } from "../../volumes/control/testing/volume-cluster.ts";
import { testVolumeMount } from "../../volumes/control/testing/volume-fixture.ts";
import { describeBackups } from "../control/exposure.ts";
import { getBackupState } from "../control/lookup.ts";
import { checkBackupSetting, findBackupProblems, requestBackup } from "../control/schedule.ts";
import { readSwarmSnapshots } from "../model/snapshots.ts";
import type { SwarmRepository } from "../repository/swarm-repository.ts";
import { runSwarmBackups } from "./runner.ts";

const hourMs = 3_600_000;

/** Runs the backups of a simulated cluster against a repository in memory. */
function start(labels: Labels = {}) {
  const cluster = createCluster();
  const { store, clock, proposer } = cluster.fixture;
  const data = Buffer.from("RESTIC_REPOSITORY=/repo\nRESTIC_PASSWORD=x\n").toString("base64");
  const secret = { id: "s1", spec: { name: "offsite", labels: {}, data, templating: null } };
  proposer.commit([insertRow("secrets", secret)]);
  const world = {
    listed: [] as { id: string; time: string; tags: readonly string[] }[],
    problem: null as string | null,
    isClockTrusted: true,
    isStuck: false,
    written: 0,
  };
  const openRepository = (_: unknown, signal: AbortSignal) =>
    ({
      list: async () => ({ ...readSwarmSnapshots(world.listed), isPartial: false }),
      listIds: async () => new Set(world.listed.map(({ id }) => id)),
      async writeState(_content, getTags) {
        if (world.isStuck)
          await new Promise((_, reject) => signal.addEventListener("abort", reject));
        if (world.problem !== null) throw failure("unavailable", world.problem);
        const id = String(++world.written).padStart(8, "0");
        world.listed.push({ id, time: new Date(clock.now()).toISOString(), tags: getTags(1) });
        return id;
      },
      async forget(ids) {
        world.listed = world.listed.filter(({ id }) => !ids.includes(id));
      },
    }) satisfies Partial<SwarmRepository> as unknown as SwarmRepository;
  const lead = () => {
    const term = new AbortController();
    onTestFinished(() => term.abort());
    void runSwarmBackups({
      store,
      clock,
      proposer,
      openRepository,
      random: cluster.random,
      log: silentLog,
      signal: term.signal,
      images: { find: async () => ({ id: "sha256:1", isOwn: false }), async *open() {} },
      readState: async () => new Uint8Array(1),
      isClockTrusted: () => world.isClockTrusted,
    });
    return term;
  };
  const setLabels = (next: Labels) => {
    const row = requireCluster(store.view());
    proposer.commit([updateRow("clusters", row, { spec: { ...row.spec, labels: next } })]);
  };
  setLabels({ "shoal.backup": "offsite", ...labels });
  /** A backup yields to the event loop, which the test's clock does not wait for. */
  const pass = async (durationMs: number) => {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 5 * 60_000) {
      await clock.advance(Math.min(leftMs, 5 * 60_000));
      await new Promise(setImmediate);
      await clock.advance(100);
    }
  };
  const problems = () => findBackupProblems(store.view(), clock.now());
  return { ...cluster, world, lead, setLabels, pass, problems, view: () => store.view() };
}

describe("the leader", () => {
  test("backs up at once and then every hour, and removes what has expired", async () => {
    const { world, lead, pass, problems } = start({ "shoal.backup.keep": "2" });
    lead();
    await pass(1_000);
    expect(world.written).toBe(1);
    await pass(3 * hourMs);
    expect([world.written, world.listed.length]).toEqual([4, 2]);
    expect(problems()).toEqual({ failed: null, overdue: null });
  });

  test("removes nothing while its clock is doubted", async () => {
    const { world, lead, pass } = start({ "shoal.backup.keep": "1" });
    world.isClockTrusted = false;
    lead();
    await pass(2 * hourMs);
    expect(world.listed).toHaveLength(3);
  });

  test("reports a failure and then the missed backups, until the advised backup succeeds", async () => {
    const { world, lead, pass, problems, fixture, view, random } = start();
    world.problem = "the server is gone";
    lead();
    await pass(1_000);
    expect(problems()).toEqual({
      failed: expect.stringContaining("the server is gone"),
      overdue: null,
    });
    await pass(2 * hourMs);
    expect(problems().overdue).toBe("no backup of the swarm has succeeded yet");
    world.problem = null;
    fixture.proposer.commit(requestBackup(view(), random).group);
    await pass(1_000);
    expect(problems()).toEqual({ failed: null, overdue: null });
  });

  test("continues the backup of its predecessor", async () => {
    const { world, lead, pass, view } = start();
    world.isStuck = true;
    const first = lead();
    await pass(1_000);
    const jobId = getBackupState(view()).job?.id;
    first.abort();
    world.isStuck = false;
    lead();
    await pass(1_000);
    expect(getBackupState(view())).toMatchObject({ job: null, failure: null, last: { jobId } });
  });

  test("ends a backup and its problems when the setting is removed", async () => {
    const { world, lead, pass, view, setLabels, problems } = start();
    world.isStuck = true;
    lead();
    await pass(3 * hourMs);
    setLabels({});
    await pass(1_000);
    expect(getBackupState(view())).toMatchObject({ job: null, setting: null });
    expect(problems()).toEqual({ failed: null, overdue: null });
  });

  test("waits for the backup of a volume in the same repository, and then says what is exposed", async () => {
    const { world, lead, pass, fixture, run, setVolume, view } = start();
    fixture.createService("db", spec([testVolumeMount("db", follow), testVolumeMount("tmp", {})]));
    await run(1_000);
    const backup = withSchedule(undefined, "off", fixture.clock.now());
    setVolume("db", { backup: { ...backup, job: { kind: "backup", secretId: "s1" } as never } });
    lead();
    await pass(1_000);
    expect(world.written).toBe(0);
    setVolume("db", { backup });
    await pass(1_000);
    fixture.updateService("db", fixture.service("db").spec);
    expect(runToCompletion(describeBackups(view())).Exposure).toMatchObject([
      { Since: expect.any(String), Note: expect.stringContaining("1 service has changed") },
      { Subject: "volume db", Since: null },
      { Subject: "volume tmp", Since: null },
    ]);
  });

  test("reports a volume whose last backup the repository lacks, until it has a new one", async () => {
    const { lead, pass, fixture, run, setVolume, view, problems } = start();
    fixture.createService("db", spec([testVolumeMount("db", follow)]));
    await run(1_000);
    const setLast = (id: string) => {
      const last = { secretId: "s1", snapshot: { id, time: fixture.clock.now() } } as never;
      setVolume("db", { backup: { ...withSchedule(undefined, "off", fixture.clock.now()), last } });
    };
    const getExposure = () => runToCompletion(describeBackups(view())).Exposure[1];
    setLast("gone");
    lead();
    await pass(1_000);
    expect(problems().failed).toContain('volume db; run "shoal volume backup db"');
    expect(getExposure()).toMatchObject({ Since: null, Note: expect.stringContaining("lacks") });
    setLast("new");
    expect([problems().failed, getExposure()?.Since]).toEqual([null, expect.any(String)]);
  });

  test("keeps itself and the volumes from creating a second repository, until it is switched off", async () => {
    const { setLabels, lead, pass, view } = start();
    const isUsed = () => hasBackups(present(findSecret(view(), "offsite"), "the secret"), view());
    expect(isUsed()).toBe(false);
    lead();
    await pass(1_000);
    expect(isUsed()).toBe(true);
    setLabels({});
    await pass(1_000);
    expect(isUsed()).toBe(false);
  });

  test("writes nothing in a drill", async () => {
    const { world, lead, pass, fixture, view, random } = start();
    fixture.proposer.commit([updateRow("clusters", requireCluster(view()), { isDrill: true })]);
    lead();
    await pass(2 * hourMs);
    expect(world.written).toBe(0);
    expect(() => requestBackup(view(), random)).toThrow("this swarm is a drill");
  });
});

test.each([
  [{ "shoal.backup": "ofsite" }, "secret ofsite does not exist"],
  [{ "shoal.backup.keep": "7d" }, "it requires the label shoal.backup"],
  [{ "shoal.backup": "offsite", "shoal.backup.schedule": "daily" }, "expected five fields"],
])("the setting %j is refused", (labels, message) => {
  const { view } = start();
  expect(() => checkBackupSetting(view(), { ...requireCluster(view()).spec, labels })).toThrow(
    message,
  );
});
