// Tests which stacks get an end date, and when it is reached.
import { expect, test } from "vitest";
import { formatPlan } from "../../../cli/output/plan.ts";
import { present } from "../../../lib/assert.ts";
import { createService } from "../../../manager/control/services.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { stackLabel } from "../../access/model/user.ts";
import { noOptions, planOptions } from "../../stacks/backend/testing/stack-fixture.ts";
import { doubtLifetimes } from "../control/controller.ts";
import { planLifetime, readTime } from "../control/deployments.ts";
import { parseExpiry } from "../model/lifetime.ts";
import { definePreview, ExpiryFixture, hourMs, previewFile } from "./testing/expiry-fixture.ts";

const oneService = "services: { web: { image: web:1 } }";
const countServices = (swarm: ExpiryFixture) => swarm.view().table("services").size;
const createByDocker = () => {
  const spec = present(definePreview(oneService, null).services[0], "a service");
  return { ...spec, task: { ...spec.task, networks: [] } };
};

test("a period has at least a minute", () => {
  expect(["1m", "12h", "7d", "never"].map(parseExpiry)).toEqual([
    60_000,
    12 * hourMs,
    168 * hourMs,
    "never",
  ]);
  for (const text of ["59s", "0", "-1h", "", "7", "soon", "9999w"]) {
    expect(() => parseExpiry(text), text).toThrow("expected a duration from 1 minute");
  }
});

test("each deployment restarts the period, also without the flag, and a rollback does not", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.advance(0.9 * hourMs);
  const { ExpiresAt } = await swarm.deployFor(null, previewFile.replace("web:1", "web:2"));
  expect(await swarm.backend.stacks.list()).toEqual([{ Name: "st", Services: 2, ExpiresAt }]);
  await swarm.advance(0.9 * hourMs);
  expect(await swarm.backend.stacks.rollBack("st", 1, noOptions)).toMatchObject({ ExpiresAt });
  expect(countServices(swarm)).toBe(2);
  await swarm.advance(0.1 * hourMs);
  expect(countServices(swarm)).toBe(0);
});

test("an update of a service restarts the period", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.advance(0.9 * hourMs);
  await swarm.update("st_web", (spec) => spec);
  await swarm.advance(0.9 * hourMs);
  expect(countServices(swarm)).toBe(2);
});

test("never makes a stack permanent without a new task, and no rollback brings the date back", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.deployFor(null, previewFile.replace("web:1", "web:2"));
  await swarm.settle();
  const tasks = swarm.liveTasks().map(({ id }) => id);
  await swarm.deployFor("never", previewFile.replace("web:1", "web:2"));
  expect(swarm.liveTasks().map(({ id }) => id)).toEqual(tasks);
  await swarm.backend.stacks.rollBack("st", 1, noOptions);
  await swarm.reportFromReadyNodes();
  await swarm.advance(2 * hourMs);
  expect(await swarm.backend.stacks.list()).toEqual([{ Name: "st", Services: 2, ExpiresAt: null }]);
  expect(swarm.view().table("stackLifetimes").size).toBe(0);
  await expect(swarm.deployFor(hourMs)).rejects.toThrow("stack st is permanent");
});

test("a stack that the Docker CLI has made cannot expire", async () => {
  const swarm = new ExpiryFixture();
  await swarm.backend.services.create(createByDocker());
  await expect(swarm.deployFor(hourMs)).rejects.toThrow(
    /^stack st is permanent.*use another name$/,
  );
  await expect(swarm.backend.stacks.beginPeriod("st", hourMs)).rejects.toThrow("is permanent");
  expect(swarm.lifetime()).toBeUndefined();
});

test.each(["managed", "local"])(
  "a name with an earlier stack's %s volume cannot expire",
  async (kind) => {
    const swarm = new ExpiryFixture();
    if (kind === "local") swarm.listVolumes("n2", { st_old: "st" });
    else await swarm.deployFor(null);
    await swarm.removeServices();
    await expect(swarm.deployFor(hourMs)).rejects.toThrow("has the data of an earlier stack");
    const { Kept } = await swarm.remove();
    expect(Kept).toMatchObject([
      { Kind: "volume", Reason: expect.stringContaining("earlier stack") },
    ]);
    expect(swarm.view().table("volumes").size).toBe(kind === "local" ? 0 : 1);
  },
);

test("a first deployment whose build fails can be repeated, and otherwise expires", async () => {
  const swarm = new ExpiryFixture();
  await swarm.backend.stacks.beginPeriod("st", hourMs);
  const { id } = present(swarm.lifetime(), "a lifetime");
  await swarm.backend.stacks.beginPeriod("st", hourMs);
  await swarm.deployFor(hourMs);
  expect(swarm.lifetime()?.id).toBe(id);

  const abandoned = new ExpiryFixture();
  await abandoned.backend.stacks.beginPeriod("st", hourMs);
  await abandoned.advance(hourMs + 1_000);
  expect([...abandoned.view().table("stackLifetimes").all()]).toMatchObject([{ state: "removed" }]);
});

test("a first atomic deployment whose migration fails can be repeated, and expires", async () => {
  const swarm = new ExpiryFixture();
  const file = "services: { web: { image: web:1, pre_start: [{ command: [migrate] }] } }";
  const end = () => ({ afterMs: 10, state: "failed" }) as const;
  swarm.cluster.plan = {
    ...swarm.cluster.plan,
    end: (task) => (task.oneOff?.kind === "step" ? end() : null),
  };
  for (const _attempt of [1, 2]) {
    const options = { ...noOptions, atomic: { wantsBackup: false } };
    await swarm.backend.stacks.deploy(definePreview(file, hourMs), options);
    await swarm.settle();
    expect((await swarm.backend.stacks.history("st")).at(-1)?.Rollout?.Phase).toBe("failed");
  }
  await swarm.advance(hourMs);
  await swarm.reportFromReadyNodes();
  expect(swarm.listTablesWithTraces()).toEqual([]);
});

test.each(["shoal", "docker"])(
  "a stack that %s creates after a plain removal is permanent",
  async (client) => {
    const swarm = new ExpiryFixture();
    await swarm.deployFor(hourMs);
    await swarm.removeServices();
    if (client === "docker") await swarm.backend.services.create(createByDocker());
    else expect((await swarm.deployFor(null)).Warnings.join()).toContain("so it is permanent");
    await swarm.advance(2 * hourMs);
    expect(swarm.lifetime()).toBeUndefined();
    expect(countServices(swarm)).toBeGreaterThan(0);
    expect(swarm.view().table("volumes").size).toBe(1);
  },
);

test("a deployment that prunes every service keeps the end date", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.backend.stacks.deploy(
    definePreview("services: { api: { image: api } }", null, true),
    noOptions,
  );
  expect(swarm.lifetime()?.state).toBe("expiring");
});

test("a service that slips in before the first deployment's write makes the stack permanent", async () => {
  const swarm = new ExpiryFixture();
  const { clock, proposer } = swarm.cluster;
  const random = createTestRandom(7);
  const { group } = planLifetime(swarm.view(), "st", hourMs, readTime(clock), random);
  proposer.commit(createService(swarm.view(), createByDocker(), random, clock.now()).group);
  proposer.commit(group);
  await swarm.advance(2 * hourMs);
  expect([countServices(swarm), swarm.lifetime()]).toEqual([1, undefined]);
});

test("a permanent deployment is refused if an expiring one has begun the stack meanwhile", async () => {
  const swarm = new ExpiryFixture();
  let readCount = 0;
  swarm.linearize = async () => {
    // The third read follows the rehearsal.
    if (++readCount === 3) await swarm.deployFor(hourMs, "services: { api: { image: api } }");
  };
  await expect(swarm.deployFor(null, oneService)).rejects.toMatchObject({ code: "conflict" });
  expect([...swarm.view().table("services").all()].map(({ spec }) => spec.name)).toEqual([
    "st_api",
  ]);
});

test("a service cannot join or leave an expiring stack", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs);
  await swarm.backend.services.create({ ...createByDocker(), name: "production", labels: {} });
  const joining = swarm.update("production", (spec) => ({
    ...spec,
    labels: { [stackLabel]: "st" },
  }));
  await expect(joining).rejects.toThrow("cannot join or leave stack st");
  const leaving = swarm.update("st_db", (spec) => ({ ...spec, labels: {} }));
  await expect(leaving).rejects.toThrow("cannot join or leave stack st");
});

test("nothing expires while the clock is doubted, nor for an hour afterward", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(48 * hourMs);
  swarm.leaderClock.doubt = { kind: "jump", offsetMs: 100 * hourMs };
  swarm.cluster.clock.jump(100 * hourMs);
  await swarm.advance(60_000);
  swarm.leaderClock.doubt = null;
  await swarm.advance(hourMs - 1_000);
  expect(countServices(swarm)).toBe(2);
  await swarm.advance(60_000);
  expect(countServices(swarm)).toBe(0);
});

test.each([60_000, 2 * hourMs])(
  "a restore restarts a period of %d ms, with at least an hour",
  async (periodMs) => {
    const swarm = new ExpiryFixture();
    await swarm.deployFor(periodMs);
    await swarm.advance(periodMs - 10_000);
    swarm.cluster.proposer.commit(doubtLifetimes(swarm.view()));
    await swarm.advance(Math.max(periodMs, hourMs) - 1_000);
    expect(countServices(swarm)).toBe(2);
    await swarm.advance(2_000);
    expect(countServices(swarm)).toBe(0);
  },
);

test("a plan shows the date and what is off, writes nothing, and binds its token to the period", async () => {
  const swarm = new ExpiryFixture();
  const { stacks } = swarm.backend;
  const plan = await stacks.plan(definePreview(previewFile, hourMs), planOptions);
  expect(formatPlan(plan)).toMatch(
    /The stack expires at .* UTC.*schedules, scheduled backups, standby copies and alerts are off/,
  );
  expect(swarm.lifetime()).toBeUndefined();
  const options = { ...noOptions, ifUnchanged: plan.Token };
  await expect(stacks.deploy(definePreview(previewFile, null), options)).rejects.toThrow(
    "plan again",
  );
  await stacks.deploy(definePreview(previewFile, hourMs), options);
  const ending = await stacks.plan(definePreview(previewFile, "never"), planOptions);
  expect(ending).toMatchObject({ HasChanges: true, ExpiresAt: null });
  expect(formatPlan(ending)).toContain("The stack no longer expires.");
});

test("a node of an earlier release makes the swarm refuse both flags", async () => {
  const swarm = new ExpiryFixture();
  swarm.cluster.setNode("n3", {
    description: testDescription({ hostname: "n3", featureLevel: 15 }),
  });
  await expect(swarm.deployFor(hourMs)).rejects.toThrow("node n3 runs an earlier release");
  await swarm.deployFor(null, oneService);
  await expect(swarm.remove()).rejects.toThrow("does not support --volumes");
});
