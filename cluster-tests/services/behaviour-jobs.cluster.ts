/**
 * Verifies that each run of a job executes once, and that the Docker CLI shows its progress. Uses
 * three managers, and powers off the leader.
 */
import { beforeAll, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { type Look, Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("jobs", 3, 0);
const services = new Services(swarm);

beforeAll(async () => {
  if (!isLong) return;
  // The last test checks that this job runs, after the other tests and under a different leader.
  const schedule = ["--label", "shoal.schedule=* * * * *", "--label", "shoal.schedule.missed=run"];
  await services.create("minutely", ["--mode", "replicated-job", ...schedule], "true");
}, 120_000);

const completed = (rows: Look): Look => rows.filter((row) => row.Status.State === "complete");
const listed = (name: string): Promise<string> =>
  services.docker("service", "ls", "--format", "{{.Mode}}: {{.Replicas}}", "-f", `name=${name}`);

test("the Docker CLI waits for a job, lists its progress, and reruns it", async () => {
  const job = ["--mode", "replicated-job", "--replicas", "3", "--max-concurrent", "1"];
  const flags = ["--no-resolve-image", "--name", "three", ...job];
  const created = await services.docker("service", "create", ...flags, "busybox", "true");
  expect(created).toContain("job complete");
  expect(await listed("three")).toBe("replicated job: 0/1 (3/3 completed)");
  const first = await services.rows("three");
  expect(first.map(({ Slot, DesiredState }) => [Slot ?? 0, DesiredState])).toEqual([
    [0, "complete"],
    [1, "complete"],
    [2, "complete"],
  ]);

  await services.docker("service", "update", "--no-resolve-image", "--force", "three");
  const second = completed(await services.rows("three"));
  expect(second).toHaveLength(6);
  expect(second.map(({ ID }) => ID)).toEqual(expect.arrayContaining(first.map(({ ID }) => ID)));
  expect(await services.inspect("three")).toMatchObject({
    JobStatus: { JobIteration: { Index: 1 } },
  });
  await services.remove("three");
  await services.containersGone("three");
});

test("a job that becomes awaited survives its health check, and its next run waits", async () => {
  const job = ["--mode", "replicated-job", "--restart-condition", "none"];
  const check = ["--health-cmd", "false", "--health-interval", "4s", "--health-retries", "1"];
  await services.create("migrate", [...job, ...check], "sh", "-c", "echo START; sleep 7; echo END");
  const log = async () =>
    (await services.docker("service", "logs", "--raw", "--timestamps", "migrate"))
      .split("\n")
      .sort()
      .flatMap((line) => line.match(/START|END/) ?? []);
  await until("the start of the job", async () => ((await log()).length > 0 ? true : null));
  await services.create("app", ["--label", "shoal.depends_on=migrate:completed"], "sleep", "600");
  await services.docker("service", "update", "-d", "--no-resolve-image", "--force", "migrate");
  const isDone = (rows: Look) => (completed(rows).length === 2 ? true : null);
  await services.until("migrate", "two runs", isDone, 40_000);
  expect(await log()).toEqual(["START", "END", "START", "END"]);
  await services.remove("app");
  await services.remove("migrate");
}, 60_000);

test("a global job skips a drained node until it is active", async () => {
  const [, drained = ""] = swarm.managers;
  await services.docker("node", "update", "--availability", "drain", drained);
  await services.create("each", ["--mode", "global-job"], "true");
  await services.until("each", "two runs", (rows) => (completed(rows).length === 2 ? true : null));
  expect(await listed("each")).toBe("global job: 0/0 (2/2 completed)");
  await services.docker("node", "update", "--availability", "active", drained);
  const all = await services.until("each", "three runs", (rows) =>
    completed(rows).length === 3 ? rows : null,
  );
  expect(new Set(all.map(({ NodeID }) => NodeID)).size).toBe(3);
});

test("each run executes once when the leader dies during a job", async () => {
  const leader = await until("a leader", () => swarm.leader(services.manager));
  const witness = new Services(swarm, swarm.managers.find((machine) => machine !== leader) ?? "");
  const job = ["--mode", "replicated-job", "--replicas", "12", "--max-concurrent", "3"];
  const away = ["--constraint", `node.hostname!=${leader}`];
  await witness.create("dozen", [...job, ...away], "sh", "-c", "sleep 0.7; echo done");
  await witness.until("dozen", "some runs", (rows) => (completed(rows).length > 2 ? true : null));
  await swarm.machine("kill", leader);
  const rows = await witness.until(
    "dozen",
    "twelve runs",
    (look) => (completed(look).length === 12 ? look : null),
    40_000,
  );
  expect(rows.map(({ Slot }) => Slot ?? 0)).toEqual([...Array(12).keys()]);
  expect((await witness.printed("dozen", /^(?:done\n?){12}/)).split("\n")).toHaveLength(12);
});

test.runIf(isLong)("a scheduled job runs every minute", { timeout: 150_000 }, async () => {
  const witness = await until("a manager that answers", async () => {
    for (const machine of swarm.managers) {
      const answer = await swarm.dockerRun(machine, ["service", "inspect", "minutely"]);
      if (answer.code === 0) return new Services(swarm, machine);
    }
    return null;
  });
  const done = (rows: Look): string | null => completed(rows)[0]?.ID ?? null;
  const first = await witness.until("minutely", "a run", done, 70_000);
  await witness.until(
    "minutely",
    "the next run",
    (rows) => (done(rows) === null || done(rows) === first ? null : true),
    70_000,
  );
});
