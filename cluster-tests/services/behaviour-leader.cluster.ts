/**
 * Verifies that a new leader continues the previous leader's updates, restart delays and attempt
 * counts. Powers off the leader of three managers during each.
 */
import { expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { at, isRunning, Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("heir", 3, 0);

test("a new leader continues an update and a restart delay, and respects exhausted restart attempts", async () => {
  const [m1 = ""] = swarm.managers;
  const leader = await until("a leader", () => swarm.leader(m1));
  const witness = swarm.managers.find((machine) => machine !== leader) ?? "";
  const services = new Services(swarm, witness);
  // Keep the tasks off the leader, so that its death does not reschedule any of them.
  const away = ["--constraint", `node.hostname!=${leader}`];
  const rolling = ["--update-delay", "1s", "--update-monitor", "500ms", "--replicas", "5"];
  await services.create("rolls", [...away, ...rolling]);
  await services.create("waits", [...away, "--restart-delay", "6s"], "sh", "-c", "sleep 3; exit 1");
  await services.create(
    "spent",
    [...away, "--restart-delay", "100ms", "--restart-max-attempts", "2"],
    "false",
  );
  await services.settled("rolls", 5);
  await services.until("spent", "three failures", (rows) =>
    rows.filter((row) => row.Status.State === "failed").length === 3 ? true : null,
  );
  const failed = await services.until("waits", "a failure", (rows) => {
    return rows.find((row) => row.Status.State === "failed") ?? null;
  });
  await services.update("rolls", "--env-add", "V=2");
  await services.updated("rolls", "updating");
  const looks = services.watch("rolls");
  await swarm.machine("kill", leader);
  // The successor runs for three seconds, which a poll can miss while there is no leader.
  // The next test needs all three nodes, even if this one fails.
  const [message, again] = await Promise.all([
    services.updated("rolls", "completed"),
    services.until("waits", "its successor's run", (rows) => {
      const started = rows.filter((row) => isRunning(row) || row.Status.State === "failed");
      return started.findLast((row) => row.ID !== failed.ID) ?? null;
    }),
  ]).finally(() => swarm.machine("start", leader));
  expect(message).toBe("update completed");
  for (const look of await looks()) {
    const running = look.filter(isRunning).length;
    expect(running).toBeLessThanOrEqual(5);
    expect(running).toBeGreaterThanOrEqual(4);
  }
  const now = await services.settled("rolls", 5);
  // Each slot was replaced exactly once, by either leader.
  for (const row of now) {
    const made = (await services.rows("rolls")).filter((one) => one.Slot === row.Slot);
    expect(made).toHaveLength(2);
  }
  const waited = at(again.Status.Timestamp) - at(failed.Status.Timestamp);
  expect(waited).toBeGreaterThanOrEqual(6_000);
  expect((await services.rows("spent")).map((row) => row.Status.State)).toEqual([
    "failed",
    "failed",
    "failed",
  ]);
  await swarm.allReady(witness);
});

test("a new leader completes the rollback of a failed update", async () => {
  const [m1 = ""] = swarm.managers;
  const leader = await until("a leader", () => swarm.leader(m1));
  const witness = swarm.managers.find((machine) => machine !== leader) ?? "";
  const services = new Services(swarm, witness);
  const flags = ["--update-failure-action", "rollback", "--update-parallelism", "0"];
  const back = [
    "--rollback-delay",
    "1s",
    "--rollback-monitor",
    "200ms",
    "--restart-delay",
    "300ms",
  ];
  const away = ["--constraint", `node.hostname!=${leader}`];
  await services.create("back", [...away, ...flags, ...back, "--replicas", "4"]);
  await services.settled("back", 4);
  await services.update("back", "--args", "false");
  await services.updated("back", "rollback_started");
  await swarm.machine("kill", leader);
  expect(await services.updated("back", "rollback_completed")).toBe("rollback completed");
  const now = await services.settled("back", 4);
  expect(new Set(now.map((row) => row.Slot)).size).toBe(4);
  await services.remove("back");
});
