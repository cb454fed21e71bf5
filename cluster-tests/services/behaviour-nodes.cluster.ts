/**
 * Verifies task placement under constraints, reservations, drain and node failure, on three
 * network-namespace nodes. src/manager/placement/node-changes.test.ts covers the other decisions.
 */
import { beforeEach, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { at, Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

interface PlacedNode {
  readonly ID: string;
  readonly Status: { readonly Addr: string };
  readonly Description: {
    readonly Hostname: string;
    readonly Platform: { readonly OS: string; readonly Architecture: string };
  };
}

const swarm = testSwarm("places", 1, 2);
const services = new Services(swarm);
const [m1 = "", w1 = "", w2 = ""] = swarm.machines;

beforeEach(async () => {
  for (const machine of swarm.machines) await availability(machine, "active");
  await label(m1, "zone=east");
  await label(w1, "zone=east");
  await label(w2, "zone=west");
  const left = (await services.docker("service", "ls", "-q")).split("\n").filter(Boolean);
  if (left.length > 0) await services.remove(...left);
});

async function label(machine: string, pair: string): Promise<void> {
  await services.docker("node", "update", "--label-add", pair, machine);
}

async function availability(machine: string, wanted: "active" | "drain"): Promise<void> {
  await services.docker("node", "update", "--availability", wanted, machine);
}

test("constraints match what a node reports, and a service that matches no node waits for one", async () => {
  const nodes = await swarm.api<readonly PlacedNode[]>(m1, "/nodes");
  const node = nodes.find((one) => one.Description.Hostname === w2);
  const { OS = "", Architecture = "" } = node?.Description.Platform ?? {};
  const constraints = [
    ...["node.role==worker", `node.hostname==${w2}`, `node.id==${node?.ID}`],
    ...[`node.ip==${node?.Status.Addr}`, `node.platform.os==${OS}`],
    ...[`node.platform.arch==${Architecture}`, "node.labels.zone==mars"],
  ].flatMap((one) => ["--constraint", one]);
  await services.create("two", ["--replicas", "2", ...constraints]);
  await services.create("each", ["--mode", "global", ...constraints]);
  const rows = await services.until("two", "a reason", (rows) =>
    rows.length === 2 && rows.every((row) => row.Status.Err !== undefined) ? rows : null,
  );
  for (const { Status } of rows) {
    expect([Status.State, Status.Err]).toEqual([
      "pending",
      "no suitable node (scheduling constraints not satisfied on 3 nodes)",
    ]);
  }
  const list = ["service", "ls", "--format", "{{.Replicas}}", "--filter", "name=each"];
  expect(await services.docker(...list)).toBe("0/0");
  await label(w2, "zone=mars");
  await services.placedOn("two", [w2, w2]);
  await services.placedOn("each", [w2]);
});

test("changing a label moves tasks that no longer match, and stops their containers", async () => {
  const flags = ["--constraint", "node.labels.zone==east", "--restart-delay", "200ms"];
  await services.create("east", ["--replicas", "2", ...flags]);
  await services.placedOn("east", [m1, w1]);
  await label(w1, "zone=west");
  // The task's state and desired state are written separately.
  const rejected = await services.until("east", "a rejected task that is shut down", (rows) => {
    const ended = rows.filter((row) => row.Status.State === "rejected");
    return ended.find((row) => row.DesiredState === "shutdown") ?? null;
  });
  expect(rejected.Status.Err).toBe("assigned node no longer meets constraints");
  await services.placedOn("east", [m1, m1]);
  await until("the moved task's container to end", async () => {
    const there = (await services.containers(w1)).filter(
      (row) => row.Labels["com.docker.swarm.service.name"] === "east",
    );
    return there.every((row) => row.State !== "running") ? true : null;
  });
});

test("a task that does not fit stays pending with a reason, and starts when another service is removed", async () => {
  const { MemTotal, NCPU } = await swarm.api<{ MemTotal: number; NCPU: number }>(m1, "/info");
  const much = String(Math.floor(MemTotal * 0.6));
  await services.create("fat", ["--replicas", "3", "--reserve-memory", much]);
  await services.settled("fat", 3);
  await services.create("late", ["--reserve-memory", much]);
  await services.create("greedy", ["--reserve-cpu", String(NCPU + 1)]);
  for (const name of ["late", "greedy"]) {
    const reason = await services.until(name, "a reason", ([row]) => row?.Status.Err ?? null);
    expect(reason).toBe("no suitable node (insufficient resources on 3 nodes)");
  }
  const shown = await services.docker("service", "ps", "--no-trunc", "late");
  expect(shown).toMatch(/late\.1 .*Running +Pending .*"no suitable node \(insufficient resources/);
  await services.remove("fat");
  await services.settled("late", 1);
});

test("drain moves tasks immediately regardless of restart delay, and the node is empty when reactivated", async () => {
  await services.create("moves", ["--replicas", "6", "--restart-delay", "1h"]);
  await services.placedOn("moves", [m1, m1, w1, w1, w2, w2]);
  await services.create("every", ["--mode", "global", "--restart-delay", "1h"]);
  await services.placedOn("every", [m1, w1, w2]);
  const old = await services.rows("moves");
  await availability(w1, "drain");
  await services.placedOn("moves", [m1, m1, m1, w2, w2, w2]);
  await services.placedOn("every", [m1, w2]);
  // With stop-first, the old task of each slot exited before the new one started.
  const rows = await services.rows("moves");
  for (const slot of [1, 2, 3, 4, 5, 6]) {
    const [now, was] = rows.filter((row) => row.Slot === slot);
    if (now === undefined || was === undefined) continue;
    expect([was.DesiredState, was.Status.State]).toEqual(["shutdown", "shutdown"]);
    expect(at(now.Status.Timestamp)).toBeGreaterThanOrEqual(at(was.Status.Timestamp));
  }
  expect(rows.length).toBe(old.length + 2);
  expect(await services.docker("node", "ps", "--filter", "desired-state=running", "-q", w1)).toBe(
    "",
  );
  await availability(w1, "active");
  await services.placedOn("every", [m1, w1, w2]);
  expect(await services.runsOn("moves")).toEqual([m1, m1, m1, w2, w2, w2]);
  // The next task goes to the empty node.
  await services.docker("service", "scale", "-d", "moves=8");
  await services.placedOn("moves", [m1, m1, m1, w1, w1, w2, w2, w2]);
});

test("a dead node's replicated tasks move and its global task stops, and both are correct after it returns", async () => {
  await services.create("live", ["--replicas", "3", "--restart-delay", "1h"]);
  await services.create("global", ["--mode", "global"]);
  await services.placedOn("live", [m1, w1, w2]);
  await services.placedOn("global", [m1, w1, w2]);
  await swarm.machine("kill", w2);
  await swarm.nodeIs(m1, w2, "down");
  // The node is marked down before its tasks are, so they briefly still count as running.
  const hosts = await until("three to run on the nodes that live", async () => {
    const on = await services.runsOn("live");
    return on.length === 3 && !on.includes(w2) ? on : null;
  });
  await until("docker service ls to say 2/2", async () => {
    const shown = await services.docker(
      "service",
      "ls",
      "--format",
      "{{.Replicas}}",
      "--filter",
      "name=global",
    );
    return shown === "2/2" ? true : null;
  });
  await swarm.machine("start", w2);
  await services.placedOn("global", [m1, w1, w2], 30_000);
  expect(await services.runsOn("live")).toEqual(hosts);
  await services.remove("live", "global");
  await services.containersGone("live");
  await services.containersGone("global");
});
