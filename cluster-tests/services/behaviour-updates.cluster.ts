/**
 * Verifies rolling updates and rollbacks with real containers and the Docker CLI, on three
 * network-namespace nodes. The tests in src/manager/orchestrator cover the other decisions.
 */
import { describe, expect, test } from "vitest";
import { at, isRunning, type Look, Services, type TaskRow } from "../lib/services.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(2);
const services = new Services(swarm);

const replaced = ["--restart-delay", "200ms"];

function running(look: Look): number {
  return look.filter(isRunning).length;
}

/** Returns the running task and its predecessor for each slot. */
function pairs(rows: Look): readonly (readonly [Look[number], Look[number]])[] {
  const slots = [...new Set(rows.map((row) => row.Slot))];
  return slots.flatMap((slot) => {
    const [now, was] = rows.filter((row) => row.Slot === slot);
    return now === undefined || was === undefined ? [] : [[now, was] as const];
  });
}

describe.concurrent("an update", () => {
  test("with stop-first and parallelism 1 runs at most one task too few, never too many, and delays between slots", async () => {
    const flags = ["--update-delay", "700ms", "--update-monitor", "100ms", "--replicas", "4"];
    await services.create("first", flags);
    await services.settled("first", 4);
    const looks = services.watch("first");
    await services.update("first", "--env-add", "V=2");
    expect(await services.updated("first", "completed")).toBe("update completed");
    const seen = await looks();
    for (const look of seen) {
      expect(running(look)).toBeLessThanOrEqual(4);
      expect(running(look)).toBeGreaterThanOrEqual(3);
    }
    const turns = pairs(await services.rows("first"));
    expect(turns).toHaveLength(4);
    for (const [now, was] of turns) {
      expect([was.DesiredState, was.Status.State]).toEqual(["shutdown", "shutdown"]);
      expect(at(now.Status.Timestamp)).toBeGreaterThanOrEqual(at(was.Status.Timestamp));
    }
    const started = turns.map(([now]) => at(now.CreatedAt)).sort((a, b) => a - b);
    for (const [index, time] of started.slice(1).entries()) {
      expect(time - (started[index] ?? 0)).toBeGreaterThanOrEqual(690);
    }
  });

  test("with stop-first waits until the old task has stopped, however long that takes", async () => {
    const command = ["sh", "-c", "trap 'sleep 1.5; exit' TERM; while :; do sleep 0.05; done"];
    await services.create("slow-stop", ["--stop-grace-period", "10s"], ...command);
    await services.settled("slow-stop", 1);
    const looks = services.watch("slow-stop");
    await services.update("slow-stop", "--env-add", "V=2", "--update-monitor", "100ms");
    await services.updated("slow-stop", "completed");
    for (const look of await looks()) expect(running(look)).toBeLessThanOrEqual(1);
    const [[now, was] = []] = pairs(await services.rows("slow-stop"));
    expect(at(was?.Status.Timestamp ?? "") - at(now?.CreatedAt ?? "")).toBeGreaterThan(1_400);
    expect(at(now?.Status.Timestamp ?? "")).toBeGreaterThanOrEqual(at(was?.Status.Timestamp ?? ""));
  });

  test("to a bad image pauses after the first slot, leaves the others running, and continues with a good image", async () => {
    await services.create("bad", ["--replicas", "3", ...replaced, "--update-monitor", "1h"]);
    const good = await services.settled("bad", 3);
    await services.update("bad", "--image", "no-such-image:1");
    const message = await services.updated("bad", "paused");
    const failed = /^update paused due to failure or early termination of task (\w{25})$/.exec(
      message,
    );
    const rows = await services.rows("bad");
    const culprit = rows.find((row) => row.ID === failed?.[1]);
    expect(culprit?.Status.State).toBe("rejected");
    expect(culprit?.Status.Err).toMatch(/^No such image: no-such-image:1 \(registry: /);
    const serves = (row: TaskRow): boolean => row.DesiredState === "running" && isRunning(row);
    const alive = rows.filter(serves).map((row) => row.ID);
    expect(alive).toHaveLength(2);
    for (const id of alive) expect(good.some((row) => row.ID === id)).toBe(true);
    await services.update("bad", "--image", "busybox", "--update-monitor", "100ms");
    expect(await services.updated("bad", "completed")).toBe("update completed");
    // The two tasks that were never updated match the spec again, so they are kept.
    const now = await services.settled("bad", 3);
    for (const id of alive) expect(now.some((row) => row.ID === id)).toBe(true);
  });

  test("to a crashing command rolls back to the previous spec, and a second rollback is rejected", async () => {
    // The delay keeps the update on the first slot until its failure is detected.
    const patient = ["--update-delay", "1h", "--update-monitor", "1h"];
    const flags = ["--update-failure-action", "rollback", ...patient];
    await services.create("crash", [
      "--replicas",
      "3",
      ...replaced,
      ...flags,
      "--rollback-monitor",
      "200ms",
    ]);
    const good = await services.settled("crash", 3);
    const looks = services.watch("crash");
    await services.update("crash", "--args", "sh -c 'sleep 0.3; exit 4'");
    expect(await services.updated("crash", "rollback_completed")).toBe("rollback completed");
    for (const look of await looks()) expect(running(look)).toBeLessThanOrEqual(3);
    const now = await services.settled("crash", 3);
    // Slots that the update had not reached kept their tasks.
    expect(now.filter((row) => good.some((old) => old.ID === row.ID))).toHaveLength(2);
    const spec = await services.docker(
      "service",
      "inspect",
      "--format",
      "{{.Spec.TaskTemplate.ContainerSpec.Args}}",
      "crash",
    );
    expect(spec).toBe("[sleep 1d]");
    const refused = await swarm.dockerRun(services.manager, ["service", "rollback", "-d", "crash"]);
    expect([refused.code, refused.err]).toEqual([
      1,
      expect.stringContaining("does not have a previous spec"),
    ]);
  });

  test("is rolled back manually with the rollback's parallelism, and a second rollback restores it", async () => {
    const flags = [
      "--update-monitor",
      "100ms",
      "--rollback-monitor",
      "100ms",
      "--update-parallelism",
      "0",
    ];
    await services.create("undo", [
      "--replicas",
      "3",
      "--env",
      "V=1",
      ...flags,
      "--rollback-parallelism",
      "0",
    ]);
    await services.settled("undo", 3);
    await services.update("undo", "--env-add", "V=2");
    await services.updated("undo", "completed");
    const env = [
      "service",
      "inspect",
      "--format",
      "{{.Spec.TaskTemplate.ContainerSpec.Env}}",
      "undo",
    ];
    expect(await services.docker(...env)).toBe("[V=2]");
    await services.docker("service", "rollback", "-d", "undo");
    expect(await services.updated("undo", "rollback_completed")).toBe("rollback completed");
    expect(await services.docker(...env)).toBe("[V=1]");
    await services.settled("undo", 3);
    await services.docker("service", "rollback", "-d", "undo");
    await services.updated("undo", "rollback_completed");
    expect(await services.docker(...env)).toBe("[V=2]");
  });
});

test("is awaited by the Docker CLI, which prints its progress", async () => {
  // The CLI polls five times a second, so it would not report convergence for an update that
  // finishes sooner.
  await services.create("waits", ["--replicas", "2", "--update-monitor", "1s"]);
  await services.settled("waits", 2);
  const update = ["service", "update", "--no-resolve-image", "--env-add", "V=2", "waits"];
  const good = await swarm.dockerRun(services.manager, update);
  expect([good.code, good.out]).toEqual([0, expect.stringContaining("converged")]);
  const bad = await swarm.dockerRun(services.manager, [
    "service",
    "update",
    "--no-resolve-image",
    "--image",
    "no-such-image:3",
    "--restart-delay",
    "200ms",
    "waits",
  ]);
  expect(bad.code).toBe(1);
  expect(bad.out + bad.err).toContain(
    "service update paused: update paused due to failure or early termination of task",
  );
});
