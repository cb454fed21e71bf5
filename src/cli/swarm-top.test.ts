/**
 * Checks that `shoal top` shows the most important rows first at any terminal size. The tests
 * render a fixed swarm state at several sizes, and then run the command.
 */
import { expect, test } from "vitest";
import type { NodeJson, ServiceJson, TaskJson } from "../specs/engine-types.ts";
import { renderSwarmTop, type SwarmState } from "./output/swarm-top.ts";
import { FixtureEngine } from "./testing/fixture-engine.ts";
import { swarmRoutes } from "./testing/swarm-fixture.ts";

const now = Date.parse("2026-12-20T12:00:00Z");
const at = (secondsAgo: number) => new Date(now - secondsAgo * 1000).toISOString();

function node(name: string, more: object = {}): NodeJson {
  return {
    ID: `id-${name}`,
    Version: { Index: 1 },
    CreatedAt: at(9),
    Spec: { Labels: {}, Role: "worker", Availability: "active" },
    Description: { Hostname: name, Resources: { MemoryBytes: 8 * 1024 ** 3 } },
    Status: { State: "ready" },
    ...more,
  };
}
const service = (name: string, running: number, wanted: number) =>
  ({
    ID: `id-${name}`,
    Version: { Index: 1 },
    Spec: { Name: name, TaskTemplate: { ContainerSpec: { Image: "nginx:1@sha256:12" } } },
    ServiceStatus: { RunningTasks: running, DesiredTasks: wanted },
  }) as unknown as ServiceJson;
const task = (of: string, slot: number, where: string, state: string, age: number, error = "") =>
  ({
    ID: `${of}${slot}`,
    ServiceID: `id-${of}`,
    Slot: slot,
    DesiredState: "running",
    ...(where !== "" && { NodeID: `id-${where}` }),
    Status: { State: state, Timestamp: at(age), Err: error },
  }) as unknown as TaskJson;

const state: SwarmState = {
  nodes: [
    node("m1", { ManagerStatus: { Leader: true } }),
    node("w1"),
    node("w2", { Status: { State: "down" } }),
  ],
  services: [service("api", 2, 2), service("web", 1, 2)],
  tasks: [
    task("api", 1, "m1", "running", 100),
    task("api", 2, "w1", "running", 7200),
    task("web", 1, "w1", "running", 50),
    task("web", 2, "", "pending", 9, "no suitable node \x1b[2J(it is\nfull)"),
  ],
  loads: { "id-m1": { CPU: 0.04, Memory: 0.5 }, "id-w1": { CPU: 0.98, Memory: 0.25 } },
};

test("lists the busiest node, the service with missing tasks and the pending task first", () => {
  expect(renderSwarmTop(state, { rows: null, columns: null }, now)).toBe(`\
2 of 3 nodes ready, 3 of 4 tasks running, leader m1

NODE      STATE     ROLE      TASKS     CPU               MEMORY
w1        ready     worker    2         ██████████  98%   ███░░░░░░░  25%
m1        ready     leader    1         ░░░░░░░░░░   4%   █████░░░░░  50%
w2        down      worker    0         -                 -

SERVICE   TASKS     IMAGE     STATE
web       1/2       nginx:1
api       2/2       nginx:1

NEWEST TASKS   NODE      STATE     FOR              NOTE
web.2          -         pending   9 seconds        no suitable node  [2J(it is full)
web.1          w1        running   50 seconds
api.1          m1        running   About a minute
api.2          w1        running   2 hours`);
});

test("shows the first rows of each table on a small terminal, without wrapping lines", () => {
  const lines = renderSwarmTop(state, { rows: 14, columns: 40 }, now).split("\n");
  expect(lines.length).toBeLessThanOrEqual(14);
  expect(lines.filter((line) => /^… and \d more$/.test(line))).toHaveLength(3);
  expect(lines.every((line) => [...line].length <= 40)).toBe(true);
});

test("truncates a long name to leave room for the pending reason", () => {
  const long = "monitoring_prometheus-blackbox-exporter-of-the-second-region";
  const named = {
    ...state,
    services: [service(long, 0, 1)],
    tasks: [task(long, 12, "", "pending", 9, "no suitable node (it is full)")],
  };
  expect(renderSwarmTop(named, { rows: 24, columns: 80 }, now).split("\n").slice(-2)).toEqual([
    "NEWEST TASKS       NODE      STATE     FOR         NOTE",
    "monitoring_…n.12   -         pending   9 seconds   no suitable node (it is full)",
  ]);
});

test("prints once without a terminal, and works with an engine that does not report load", async () => {
  const engine = await FixtureEngine.open(swarmRoutes);
  try {
    const { code, out } = await engine.run("top");
    expect({ code, first: out.split("\n")[0] }).toEqual({
      code: 0,
      first: expect.stringMatching(
        /^\d+ of \d+ nodes ready, \d+ of \d+ tasks running, leader \S+$/,
      ),
    });
    expect(out).not.toContain("\x1b");
  } finally {
    await engine.close();
  }
});
