import { describe, expect, test, vi } from "vitest";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { Semaphore } from "../lib/semaphore.ts";
import type { TaskStatus } from "../model/task.ts";
import { type TaskState, taskStates } from "../model/task-state.ts";
import { aStatus } from "../model/testing/rows.ts";
import type { Executor } from "./executor.ts";
import { nextStep, type Step } from "./next-step.ts";
import { TaskRunner } from "./task-runner.ts";
import { FakeClock, settle } from "./testing/fake-clock.ts";
import { anAssignedTask, anExit, FakeExecutor, FakeNetworks } from "./testing/fakes.ts";

function createFixture(
  options: { turns?: number; executor?: FakeExecutor; isMoving?: boolean } = {},
) {
  const clock = new FakeClock();
  const executor = options.executor ?? new FakeExecutor();
  const networks = new FakeNetworks();
  const reports: TaskStatus[] = [];
  const removedTaskIds: string[] = [];
  const semaphore = new Semaphore(options.turns ?? 10);
  const runner = (task = anAssignedTask("t1"), status: TaskStatus | null = null) => {
    const taskRunner = new TaskRunner(
      {
        executor,
        networks,
        clock,
        log: silentLog,
        semaphore,
        hooks: [{ hurriesStop: () => options.isMoving ?? false }],
        leases: { acquire: async () => async () => {} },
        resolveContent: (task) => ({ task, files: () => [] }),
        report: (_taskId, next) => reports.push(next),
        onRemoved: (taskId) => removedTaskIds.push(taskId),
      },
      task,
      status,
    );
    taskRunner.start();
    return taskRunner;
  };
  const states = () => reports.map((status) => status.state);
  return { clock, executor, networks, reports, gone: removedTaskIds, runner, states };
}

describe("nextStep", () => {
  const table: readonly [TaskState, Record<"running" | "ready" | "shutdown" | "gone", Step>][] = [
    ["assigned", { running: "accept", ready: "accept", shutdown: "shutdown", gone: "shutdown" }],
    ["accepted", { running: "prepare", ready: "prepare", shutdown: "shutdown", gone: "shutdown" }],
    ["preparing", { running: "prepare", ready: "prepare", shutdown: "shutdown", gone: "shutdown" }],
    ["ready", { running: "start", ready: "hold", shutdown: "shutdown", gone: "shutdown" }],
    ["starting", { running: "start", ready: "start", shutdown: "shutdown", gone: "shutdown" }],
    ["running", { running: "wait", ready: "wait", shutdown: "shutdown", gone: "shutdown" }],
    ["complete", { running: "none", ready: "none", shutdown: "none", gone: "remove" }],
    ["failed", { running: "none", ready: "none", shutdown: "none", gone: "remove" }],
  ];
  test.each(table)("returns the next step for a task in state %s", (state, steps) => {
    for (const [desired, step] of Object.entries(steps)) {
      const desiredState = desired === "gone" ? null : (desired as TaskState);
      expect(nextStep({ desired: desiredState, state, removed: false })).toBe(step);
    }
  });
  test("returns no step for a removed task in any terminal state", () => {
    for (const state of taskStates.slice(taskStates.indexOf("complete"))) {
      expect(nextStep({ desired: null, state, removed: true })).toBe("none");
    }
  });
});

describe("task runner", () => {
  test.each([
    [{ known: false }, "ended-with-node"],
    [{ oomKilled: true }, "node-out-of-memory"],
    [{}, undefined],
  ])("reports the exit %j with the reason %s", async (exit, kind) => {
    const { executor, runner } = createFixture();
    const taskRunner = runner();
    await settle();
    executor.end("t1", anExit(137, exit));
    await settle();
    expect([taskRunner.status.state, taskRunner.status.reason?.kind]).toEqual(["failed", kind]);
  });

  test.each([
    ["waits for the proxies' requests", { "shoal.http": "a.test:80" }, false, "10.0.2.5"],
    ["does not wait for them without a route", {}, false, undefined],
    ["does not wait for them while a volume moves", { "shoal.http": "a.test:80" }, true, undefined],
  ])("a stop %s", async (_, serviceLabels, isMoving, routedAddress) => {
    const { clock, executor, runner } = createFixture({ isMoving });
    const shutdown = vi.spyOn(executor as Executor, "shutdown");
    const attachments = ["10.0.1.5", "10.0.2.5"].map((address) => ({
      networkId: address,
      address,
      prefixLength: 24,
      mac: "",
      aliases: [],
    }));
    runner(anAssignedTask("t1", { serviceLabels, attachments, desired: "shutdown" }));
    await clock.advance(0);
    expect(shutdown.mock.calls.map(([, , , address]) => address)).toEqual([routedAddress]);
  });

  test("starts a task, and reports it as complete when it exits", async () => {
    const { clock, executor, networks, reports, runner, states } = createFixture();
    runner();
    await clock.advance(0);
    expect(states()).toEqual(["accepted", "preparing", "ready", "starting", "running"]);
    expect(reports.at(-1)).toMatchObject({ message: "started", pid: 42, error: null });
    expect(networks.calls).toEqual(["prepare t1", "connect t1", "attach t1"]);
    executor.end("t1", anExit(0));
    await settle();
    expect(reports.at(-1)).toMatchObject({ state: "complete", exitCode: 0, message: "finished" });
  });

  test("keeps a task with a health check in the starting state until it is healthy", async () => {
    const { clock, executor, runner, states, reports } = createFixture();
    let release: () => void = () => {};
    executor.blockedSteps.set("works", new Promise<void>((resolve) => (release = resolve)));
    runner();
    await clock.advance(60_000);
    expect(reports.at(-1)).toMatchObject({ state: "starting", error: null });
    release();
    await clock.advance(0);
    expect(states().at(-1)).toBe("running");
  });

  test("fails a task that never becomes healthy, regardless of its exit code", async () => {
    const { clock, executor, runner, states, reports } = createFixture();
    executor.unhealthy.add("t1");
    runner();
    await clock.advance(0);
    executor.end("t1", anExit(0, { error: "task: unhealthy container" }));
    await settle();
    expect(states()).not.toContain("running");
    expect(reports.at(-1)).toMatchObject({ state: "failed", error: "task: unhealthy container" });
  });

  test("reports the host ports only while the task is running", async () => {
    const { clock, executor, networks, reports, runner } = createFixture();
    const port = { name: "", protocol: "tcp", target: 80, published: 8080, mode: "host" } as const;
    networks.networking = { ...networks.networking, ports: [port] };
    runner();
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({ state: "running", ports: [port] });
    executor.end("t1", anExit(0));
    await settle();
    expect(reports.at(-1)).toMatchObject({ state: "complete", ports: [] });
  });

  test("fails the task with Docker's message on a non-zero exit code", async () => {
    const { clock, executor, reports, runner } = createFixture();
    runner();
    await clock.advance(0);
    executor.end("t1", anExit(3));
    await settle();
    expect(reports.at(-1)).toMatchObject({
      state: "failed",
      exitCode: 3,
      error: "task: non-zero exit (3)",
    });
  });

  test("rejects a task on an error before it starts, and fails it on an error while it starts", async () => {
    const early = createFixture();
    early.executor.failures.set("prepare", [failure("not-found", "No such image: x")]);
    early.runner();
    await early.clock.advance(0);
    expect(early.reports.at(-1)).toMatchObject({ state: "rejected", error: "No such image: x" });

    const late = createFixture();
    late.executor.failures.set("start", [failure("invalid", "no such file")]);
    late.runner();
    await late.clock.advance(0);
    expect(late.reports.at(-1)).toMatchObject({ state: "failed", error: "no such file" });
  });

  test("retries a step after a temporary error, and reports the error in the status", async () => {
    const { clock, executor, reports, runner } = createFixture();
    executor.failures.set("create", [
      failure("unavailable", "the core is away"),
      failure("unavailable", "the core is away"),
    ]);
    runner();
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({ state: "starting", error: "the core is away" });
    await clock.advance(1_000);
    expect(reports.at(-1)).toMatchObject({ state: "running", error: null });
  });

  test("retryNow retries a postponed step without waiting for the backoff", async () => {
    const { clock, executor, reports, runner } = createFixture();
    executor.failures.set("create", [failure("unavailable", "the core is away")]);
    const taskRunner = runner();
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({ state: "starting", error: "the core is away" });
    taskRunner.retryNow();
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({ state: "running", error: null });
  });

  test("does not start a task while its desired state is ready", async () => {
    const { clock, runner, states } = createFixture();
    const taskRunner = runner(anAssignedTask("t1", { desired: "ready" }));
    await clock.advance(60_000);
    expect(states().at(-1)).toBe("ready");
    taskRunner.update(anAssignedTask("t1"));
    await clock.advance(0);
    expect(states().at(-1)).toBe("running");
  });

  test("stops the container on shutdown, and keeps it until the task is unassigned", async () => {
    const { clock, executor, reports, runner, gone: removedTaskIds } = createFixture();
    const taskRunner = runner();
    await clock.advance(0);
    taskRunner.update(anAssignedTask("t1", { desired: "shutdown" }));
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({ state: "shutdown", exitCode: 143 });
    expect(executor.containers.has("t1")).toBe(true);
    taskRunner.unassign();
    await clock.advance(0);
    expect(executor.containers.has("t1")).toBe(false);
    expect(removedTaskIds).toEqual(["t1"]);
  });

  test("creates no container if the task is shut down while it is preparing", async () => {
    const { clock, executor, runner, states } = createFixture();
    let release: () => void = () => {};
    executor.blockedSteps.set("prepare", new Promise<void>((resolve) => (release = resolve)));
    const taskRunner = runner();
    await clock.advance(0);
    taskRunner.update(anAssignedTask("t1", { desired: "remove" }));
    release();
    await clock.advance(0);
    expect(states().at(-1)).toBe("shutdown");
    expect(executor.calls).not.toContain("create t1");
  });

  test.each(["accepted", "preparing", "ready", "starting"] as const)(
    "resumes after a crash in state %s without creating a second container",
    async (state) => {
      const executor = new FakeExecutor();
      executor.containers.set("t1", { state: "created", exit: null, waiters: [] });
      const { clock, runner, states } = createFixture({ executor });
      runner(anAssignedTask("t1"), aStatus({ state }));
      await clock.advance(0);
      expect(states().at(-1)).toBe("running");
      expect(executor.containers.size).toBe(1);
    },
  );

  test("after a crash during start, reports the code of an exited container and does not attach it to networks", async () => {
    const executor = new FakeExecutor();
    executor.containers.set("t1", { state: "exited", exit: anExit(9), waiters: [] });
    const { clock, networks, reports, runner } = createFixture({ executor });
    runner(anAssignedTask("t1"), aStatus({ state: "starting" }));
    await clock.advance(0);
    expect(networks.calls).toEqual(["connect t1", "release t1"]);
    expect(reports.at(-1)).toMatchObject({ state: "failed", exitCode: 9 });
  });

  test("after a crash, adopts a running container unchanged and reports an exited or missing one as failed", async () => {
    const executor = new FakeExecutor();
    executor.containers.set("t1", { state: "running", exit: null, waiters: [] });
    executor.containers.set("t2", { state: "exited", exit: anExit(9), waiters: [] });
    const { clock, reports, runner } = createFixture({ executor });
    runner(anAssignedTask("t1"), aStatus({ state: "running" }));
    await clock.advance(0);
    expect(reports).toEqual([]);
    expect(executor.calls).toEqual(["wait t1"]);
    runner(anAssignedTask("t2"), aStatus({ state: "running" }));
    await clock.advance(0);
    expect(reports).toMatchObject([{ state: "failed", exitCode: 9 }]);
    runner(anAssignedTask("t3"), aStatus({ state: "running" }));
    await clock.advance(0);
    expect(reports.at(-1)).toMatchObject({
      state: "failed",
      error: expect.stringContaining("container no longer exists"),
    });
  });

  test("does not start a restored task that the node has removed since the backup", async () => {
    const { clock, executor, reports, runner } = createFixture();
    runner({ ...anAssignedTask("t1"), isRestored: true });
    await clock.advance(0);
    expect(executor.calls).toEqual(["wait t1"]);
    expect(reports).toMatchObject([{ state: "failed", reason: { kind: "ended-with-node" } }]);
  });

  test("never reports an earlier state after a later one", async () => {
    const { clock, executor, runner, states } = createFixture();
    executor.failures.set("prepare", [failure("unavailable", "a"), failure("unavailable", "b")]);
    executor.failures.set("start", [failure("unavailable", "c")]);
    runner();
    await clock.advance(5_000);
    executor.end("t1", anExit(1));
    await settle();
    const ranks = states().map((state) => taskStates.indexOf(state));
    expect(ranks).toEqual(ranks.toSorted((a, b) => a - b));
  });

  test("limits the number of tasks that prepare concurrently", async () => {
    const { clock, executor, runner } = createFixture({ turns: 2 });
    let release: () => void = () => {};
    executor.blockedSteps.set("prepare", new Promise<void>((resolve) => (release = resolve)));
    for (const id of ["a", "b", "c", "d"]) runner(anAssignedTask(id));
    await clock.advance(0);
    expect(executor.calls).toEqual(["prepare a", "prepare b"]);
    release();
    await clock.advance(0);
    expect(executor.containers.size).toBe(4);
  });
});
