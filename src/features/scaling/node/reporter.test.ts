import { expect, test, vi } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import type { ScalingToManager } from "../../../wire/scaling.ts";
import type { AssignedTask, ServiceEndpoint } from "../../../wire/session.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { type LoadSources, ScaleReporter } from "./reporter.ts";

function setUp(sources: Partial<LoadSources> = {}) {
  const clock = new FakeClock();
  const assignments = {
    tasks: new Map<string, AssignedTask>(),
    endpoints: new Map<string, ServiceEndpoint>(),
  };
  const sent: ScalingToManager[] = [];
  const reporter = new ScaleReporter({
    sources: {
      // Each task uses a quarter of a core.
      readCpuNs: async () => clock.now() * 250_000,
      readQueue: async () => 7,
      ...sources,
    },
    assignments: () => assignments,
    isRunning: (id) => id !== "starting",
    send: (message) => sent.push(message),
    clock,
    log: silentLog,
  });
  const assign = (id: string, fields: Partial<AssignedTask> = { isMeasured: true }) => {
    assignments.tasks.set(id, { id, serviceId: "web", ...fields } as AssignedTask);
    reporter.refresh();
  };
  return { clock, assignments, sent, reporter, assign };
}

test("a node has a timer and reports only while it has something to measure", async () => {
  const { clock, assignments, sent, assign } = setUp();
  const wakeAt = vi.spyOn(clock, "wakeAt");
  assign("plain", {});
  expect(wakeAt).not.toHaveBeenCalled();
  for (const id of ["t1", "starting"]) assign(id);
  await clock.advance(10_000);
  expect(sent).toMatchObject([
    { counted: [], services: [] },
    { counted: [], services: [{ serviceId: "web", cpu: { t1: 0.25 } }] },
  ]);
  assignments.tasks.clear();
  await clock.advance(60_000);
  expect([sent.length, wakeAt.mock.calls.length]).toEqual([3, 3]);
});

test("requests in flight are read every second while there are any, and averaged", async () => {
  const readings = [3, 1, 2, 3, 4, 5];
  const countRequests = vi.fn(async () => {
    const open = readings.shift();
    return new Map(open === undefined ? [] : [["web", { open, opened: 10 }]]);
  });
  const { clock, sent, reporter } = setUp({ proxy: { countsRequests: true, countRequests } });
  reporter.refresh();
  await clock.advance(15_000);
  expect(sent).toMatchObject([
    { counted: ["requests"], services: [{ requests: { open: 3, opened: 10 } }] },
    { services: [{ requests: { open: expect.closeTo(3), opened: 50 } }] },
    { counted: ["requests"], services: [] },
  ]);
  countRequests.mockClear();
  await clock.advance(20_000);
  expect(countRequests).toHaveBeenCalledTimes(4);
});

test("a count that fails is reported as unknown, and not as zero", async () => {
  const counts = new Map([
    ["web", { open: 2, opened: 0 }],
    ["idle", { open: 0, opened: 0 }],
  ]);
  const countConnections = vi.fn(async () => counts).mockRejectedValueOnce(new Error("no core"));
  const { clock, assignments, sent, reporter } = setUp({ countConnections });
  assignments.endpoints.set("web", { countsConnections: true } as ServiceEndpoint);
  reporter.refresh();
  await clock.advance(10_000);
  expect(sent).toMatchObject([
    { counted: [], services: [] },
    { counted: ["connections"], services: [{ serviceId: "web", connections: { open: 2 } }] },
  ]);
});

test("a queue is read only from a task of this node, and a failure is reported", async () => {
  const readQueue = vi.fn(async () => 7).mockRejectedValueOnce(new Error("status 500"));
  const { sent, reporter, assign } = setUp({ readQueue });
  assign("t1");
  const address = { host: "stats", port: 80, path: "/" };
  for (const taskId of ["other", "t1", "t1"]) {
    await reporter.readQueue({ kind: "read-queue", taskId, address });
  }
  expect(sent).toEqual([
    { kind: "queue-reading", taskId: "t1", reading: { problem: "status 500" } },
    { kind: "queue-reading", taskId: "t1", reading: { length: 7 } },
  ]);
});
