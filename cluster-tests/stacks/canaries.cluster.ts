/**
 * Verifies canaries with real connections: their share of the traffic, and that a promotion, an
 * abort and the death of the leader in each phase lose no request and replace no other task.
 */
import { join } from "node:path";
import { expect, test } from "vitest";
import { must, programs, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { page, Visitors } from "../lib/visitors.ts";

const swarm = testSwarm("canary", 3, 1);
const port = 8080;
const replicas = 3;
/** Serves the variable VERSION. It becomes healthy after DELAY seconds and drains before it exits. */
const webCommand = [
  "sh",
  "-c",
  "echo $VERSION > /www/index.html; trap 'sleep 0.3; exit' TERM; sleep 0$DELAY; httpd -p 80 -h /www; sleep 1d & wait",
];

async function workerAddress(): Promise<string> {
  return (await swarm.addresses()).get(swarm.workers[0] ?? "") ?? "";
}

/** Returns a client of a manager that is not the leader. */
async function follower(): Promise<{ leader: string; services: Services }> {
  const leader = await until("a leader", () => swarm.leader(swarm.managers[0] ?? ""));
  const manager = swarm.managers.find((machine) => machine !== leader);
  return { leader, services: new Services(swarm, manager) };
}

async function shoal({ manager }: Services, ...args: string[]): Promise<string> {
  const env = swarm.dockerEnvironment(manager);
  return await must(join(programs, "shoal"), args, { env, timeoutMs: 90_000 });
}

/** Runs `action`, powers off the leader right after it, and waits until all nodes are back. */
async function killLeaderAfter(
  action: (services: Services) => Promise<unknown>,
): Promise<Services> {
  const { leader, services } = await follower();
  await action(services);
  await swarm.machine("kill", leader);
  await until("a new leader", async () => {
    const current = await swarm.leader(services.manager);
    return current === leader ? null : current;
  });
  await swarm.machine("start", leader);
  await swarm.allReady(services.manager);
  return services;
}

async function held(services: Services): Promise<void> {
  await until("the update to be held", async () => {
    const message = (await services.inspect("web")).UpdateStatus?.Message ?? "";
    return message.startsWith("update held") ? true : null;
  });
}

/** Returns how many of `count` new connections each version answers. */
async function countVersions(count: number): Promise<Record<string, number>> {
  const address = await workerAddress();
  const counts: Record<string, number> = {};
  for (let index = 0; index < count; index++) {
    const version = await page(address, port);
    counts[version] = (counts[version] ?? 0) + 1;
  }
  return counts;
}

async function runningIds(services: Services, count: number): Promise<readonly string[]> {
  return (await services.settled("web", count, 40_000)).map((task) => task.ID).sort();
}

test("a canary at 5% gets its share, and an abort leaves the other tasks running", async () => {
  const { services: first } = await follower();
  await first.create(
    "web",
    [
      ...["--replicas", String(replicas), "--publish", `${port}:80`, "--env", "VERSION=1"],
      ...["--constraint", "node.role==worker", "--stop-grace-period", "5s"],
      ...["--label", "shoal.canary=1", "--label", "shoal.canary.traffic=5%"],
      ...["--health-cmd", "wget -qO- 127.0.0.1", "--health-interval", "500ms"],
      ...["--health-start-period", "1m", "--health-start-interval", "500ms"],
      ...["--update-monitor", "500ms"],
    ],
    ...webCommand,
  );
  const stable = await runningIds(first, replicas);
  const address = await workerAddress();
  await until("the published port", () => page(address, port));
  const visitors = new Visitors([address], port, 2, 10);

  // The leader dies while the canary starts, and again during the hold.
  await held(
    await killLeaderAfter((services) =>
      services.update("web", "--env-add", "VERSION=2", "--env-add", "DELAY=1"),
    ),
  );
  const withCanary = await runningIds((await follower()).services, replicas + 1);
  expect(withCanary).toEqual(expect.arrayContaining([...stable]));
  const second = await killLeaderAfter(async () => {});
  await held(second);
  expect(await runningIds(second, replicas + 1)).toEqual(withCanary);
  expect(await visitors.leave()).toMatchObject({ failed: 0, firstFailure: null });

  const counts = await countVersions(2_000);
  expect(Object.keys(counts)).toEqual(["1", "2"]);
  expect(counts["2"]).toBeGreaterThanOrEqual(80);
  expect(counts["2"]).toBeLessThanOrEqual(120);

  const duringAbort = new Visitors([address], port, 2, 10);
  const third = await killLeaderAfter((services) =>
    shoal(services, "service", "abort", "-d", "web"),
  );
  expect(await third.updated("web", "rollback_completed")).toMatch(/^canaries aborted/);
  expect(await runningIds(third, replicas)).toEqual(stable);
  expect(await duringAbort.leave()).toMatchObject({ failed: 0, firstFailure: null });
  expect(await countVersions(100)).toEqual({ 1: 100 });
}, 180_000);

test("a promotion replaces each task once and loses no request", async () => {
  const { services: first } = await follower();
  const before = new Set((await first.rows("web")).map((task) => task.ID));
  const visitors = new Visitors([await workerAddress()], port, 2, 10);
  await first.update("web", "--env-add", "VERSION=3");
  await held(first);
  const second = await killLeaderAfter((services) =>
    shoal(services, "service", "promote", "-d", "web"),
  );
  await second.updated("web", "completed", 60_000);
  await runningIds(second, replicas);
  expect(await visitors.leave()).toMatchObject({ failed: 0, firstFailure: null });
  expect(await countVersions(100)).toEqual({ 3: 100 });
  const created = (await second.rows("web")).filter(
    (task) => !before.has(task.ID) && task.DesiredState !== "remove",
  );
  expect(created.map((task) => task.Slot)).toEqual([1, 2, 3]);
}, 120_000);

test("a check job aborts a bad version and promotes a good one", async () => {
  const { services } = await follower();
  await services.docker("network", "create", "-d", "overlay", "back");
  const flags = ["--replicas", "2", "--network", "back", "--update-monitor", "200ms"];
  const labels = ["--label", "shoal.canary=1", "--label", "shoal.canary.check=smoke"];
  await services.create("api", [...flags, ...labels, "--env", "VERSION=old"], ...webCommand);
  await services.create(
    "smoke",
    ["--network", "back", "--mode", "replicated-job", "--restart-condition", "none"],
    ...["sh", "-c", "wget -qO- canary.api | grep good"],
  );
  const stable = (await services.settled("api", 2)).map((task) => task.ID);
  await services.update("api", "--env-add", "VERSION=bad");
  expect(await services.updated("api", "rollback_completed")).toContain("smoke");
  expect((await services.settled("api", 2)).map((task) => task.ID)).toEqual(stable);
  await services.update("api", "--env-add", "VERSION=good");
  await services.updated("api", "completed");
});

test("a paused update replaces no task until it is resumed", async () => {
  const { services } = await follower();
  const flags = ["--replicas", "3", "--update-delay", "2s", "--update-monitor", "100ms"];
  // A task on the leader would be replaced because of the power cut.
  await services.create("slow", [...flags, "--constraint", "node.role==worker"]);
  await services.settled("slow", 3);
  let countAtPause = 0;
  const next = await killLeaderAfter(async (client) => {
    await client.update("slow", "--env-add", "V=2");
    await client.updated("slow", "updating");
    await shoal(client, "service", "pause", "slow");
    countAtPause = (await client.rows("slow")).length;
  });
  expect(await next.updated("slow", "updating")).toMatch(/^update held by a user/);
  // Without the pause, the update would have continued while the leader restarted.
  expect(await next.rows("slow")).toHaveLength(countAtPause);
  expect(countAtPause).toBeLessThan(6);
  await shoal(next, "service", "resume", "slow");
  await next.updated("slow", "completed");
});
