import { expect, test } from "vitest";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { Semaphore } from "../lib/semaphore.ts";
import type { LeaseMessage } from "../wire/session.ts";
import type { LeaseEnforcer } from "./executor.ts";
import { TaskLeases } from "./leases.ts";
import { TaskRunner } from "./task-runner.ts";
import { FakeClock } from "./testing/fake-clock.ts";
import { anAssignedTask, anExit, FakeExecutor, FakeNetworks } from "./testing/fakes.ts";

async function setUp(mode: string, overrides: Partial<LeaseEnforcer> = {}) {
  const clock = new FakeClock();
  const bootedAt = clock.now();
  const enforcer: LeaseEnforcer = {
    now: async () => clock.now() - bootedAt,
    async renew(_taskId, deadlineMs, graceMs) {
      executor.calls.push(`deadline ${deadlineMs} grace ${graceMs}`);
    },
    ...overrides,
  };
  const executor: FakeExecutor = Object.assign(new FakeExecutor(), { leases: enforcer });
  const requests: LeaseMessage[] = [];
  const runners = new Map<string, TaskRunner>();
  const shared = { clock, executor, log: silentLog };
  const leases = new TaskLeases(shared, runners, (message) => {
    if (message.kind === "lease-request") requests.push(message);
  });
  const runner = new TaskRunner(
    {
      ...shared,
      leases,
      hooks: [],
      networks: new FakeNetworks(),
      semaphore: new Semaphore(1),
      resolveContent: (task) => ({ task, files: () => [] }),
      report: () => {},
      onRemoved: () => {},
    },
    { ...anAssignedTask("t1"), serviceLabels: { "shoal.exclusive": mode } },
    null,
  );
  runners.set("t1", runner);
  runner.start();
  await clock.advance(0);
  const grant = async (index: number): Promise<void> => {
    const request = requests[index];
    if (request !== undefined) leases.onGranted(request);
    await clock.advance(0);
  };
  return { clock, executor, requests, runner, grant };
}

test("a deadline counts from the request, and is set before the container starts", async () => {
  const { clock, executor, runner, grant } = await setUp("12s");
  await clock.advance(2_500);
  expect(executor.calls).toEqual(["prepare t1"]);
  await grant(0);
  await grant(2);
  expect(executor.calls.slice(1)).toEqual([
    "create t1",
    "deadline 12000 grace 4000",
    "start t1",
    "wait t1",
    "deadline 14000 grace 4000",
  ]);
  executor.end("t1", { ...anExit(0), error: "any text", leaseExpired: true });
  await clock.advance(0);
  expect(runner.status).toMatchObject({ state: "shutdown", error: "any text" });
});

test("a task without a lease needs permission only to start", async () => {
  const { clock, executor, requests, runner, grant } = await setUp("wait");
  expect(runner.status.state).toBe("ready");
  await grant(0);
  await clock.advance(60_000);
  expect(executor.calls).toEqual(["prepare t1", "create t1", "start t1", "wait t1"]);
  expect(requests).toHaveLength(1);
});

const tooOld = () => Promise.reject(failure("failed-precondition", "an earlier release"));

test.for<[string, Partial<LeaseEnforcer>]>([
  ["core", { now: tooOld }],
  ["monitor", { renew: tooOld }],
])("a task never starts if its %s cannot hold a deadline", async ([, overrides]) => {
  const { executor, runner, grant } = await setUp("30s", overrides);
  await grant(0);
  expect(runner.status.error).toBe("an earlier release");
  expect(executor.calls).not.toContain("start t1");
});

test("a failure is reported only after the container has been killed", async () => {
  const { clock, executor, runner, grant } = await setUp("wait");
  const broken = failure("internal", "broken");
  executor.failures.set("wait", [broken, broken]);
  executor.failures.set("shutdown", [broken]);
  await grant(0);
  expect(runner.status.state).toBe("running");
  await clock.advance(60_000);
  expect(runner.status.state).toBe("failed");
  expect(executor.containers.get("t1")?.state).toBe("exited");
});
