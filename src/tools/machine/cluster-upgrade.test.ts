/** Tests that a cluster upgrade restores the original heartbeat period, no matter how it ends. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { cleanUpUpgrade, upgradeCluster } from "./cluster-upgrade.ts";
import type { Driver } from "./driver.ts";
import type { EngineApi, SwarmNode } from "./engine-api.ts";
import { upgradeHeartbeatNs } from "./limits.ts";
import { Machines } from "./provision.ts";
import type { MachineRecord } from "./record.ts";
import { MachineStore } from "./store.ts";

/** The period that a manager reports if none was configured. */
const unsetNs = 5_000_000_001;
const names = ["c-m1", "c-m2", "c-m3", "c-w1"];

let directory: string;
let machines: Machines;
let heartbeatNs: number;
let upgraded: string[];
/** The period that was in effect when each machine was upgraded. */
let periods: number[];
let fails: string | null;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "shoal-upgrade-"));
  heartbeatNs = unsetNs;
  upgraded = [];
  periods = [];
  fails = null;
  const store = new MachineStore(directory);
  machines = new Machines({ store, drivers: [driver], api });
  for (const [index, name] of names.entries()) await store.save(record(name, index + 1));
});
afterEach(() => {
  rmSync(directory, { recursive: true, force: true });
});

it("extends the heartbeat period only while the cluster is being upgraded", async () => {
  await upgradeCluster(machines, "c", () => {});
  expect(upgraded).toEqual(["c-m2", "c-m3", "c-m1", "c-w1"]);
  expect(periods).toEqual(names.map(() => upgradeHeartbeatNs));
  expect(heartbeatNs).toBe(unsetNs);
  expect(await cleanUpUpgrade(machines, "c")).toBe(false);
});

it("if older managers report exactly 5 s, reads the period again after one is upgraded", async () => {
  heartbeatNs = 5_000_000_000;
  const upgrades = upgradeCluster(machines, "c", () => {
    if (upgraded.length === 1) heartbeatNs = unsetNs;
  });
  await upgrades;
  expect(upgraded).toEqual(["c-m1", "c-m2", "c-m3", "c-w1"]);
  expect(periods).toEqual([5_000_000_000, ...names.slice(1).map(() => upgradeHeartbeatNs)]);
  expect(heartbeatNs).toBe(unsetNs);
});

it("a failed upgrade restores the period", async () => {
  fails = "c-m3";
  await expect(upgradeCluster(machines, "c", () => {})).rejects.toThrow("no space");
  expect(heartbeatNs).toBe(unsetNs);
});

it("the next command cleans up after a killed upgrade, unless the period has been changed since", async () => {
  const killed = async (): Promise<void> => {
    fails = "c-m3";
    const set = api.setHeartbeat;
    // Simulate a killed command: a command whose managers are unreachable also restores nothing.
    api.setHeartbeat = async (url, periodNs) => {
      if (periodNs !== upgradeHeartbeatNs) throw new Error("nobody answers");
      await set(url, periodNs);
    };
    await expect(upgradeCluster(machines, "c", () => {})).rejects.toThrow("no space");
    api.setHeartbeat = set;
    fails = null;
  };
  await killed();
  expect(heartbeatNs).toBe(upgradeHeartbeatNs);
  expect(await cleanUpUpgrade(machines, "c")).toBe(true);
  expect(heartbeatNs).toBe(unsetNs);

  await killed();
  await upgradeCluster(machines, "c", () => {});
  expect(heartbeatNs).toBe(unsetNs);

  await killed();
  heartbeatNs = 7_000_000_000;
  expect(await cleanUpUpgrade(machines, "c")).toBe(true);
  expect(heartbeatNs).toBe(7_000_000_000);
});

const driver = {
  name: "fake",
  features: {},
  state: async () => "Running",
  address: (machine: MachineRecord) => machine.address,
  url: (machine: MachineRecord) => machine.name,
  cpuSeconds: async () => 0,
  upgrade: async (machine: MachineRecord) => {
    if (machine.name === fails) throw new Error("no space");
    upgraded.push(machine.name);
    periods.push(heartbeatNs);
  },
} as unknown as Driver;

const api = {
  ping: async () => true,
  nodes: async () => names.map(node),
  heartbeatNs: async () => heartbeatNs,
  setHeartbeat: async (_url: string, periodNs: number) => {
    heartbeatNs = periodNs;
  },
} as unknown as EngineApi & { setHeartbeat: EngineApi["setHeartbeat"] };

function node(hostname: string, index: number): SwarmNode {
  const manager = hostname === "c-m1" ? "leader" : hostname === "c-w1" ? null : "reachable";
  return { hostname, address: `10.0.0.${index + 1}`, state: "ready", manager, version: "" };
}

function record(name: string, index: number): MachineRecord {
  return {
    version: 1,
    name,
    driver: "fake",
    createdAt: "2026-01-01T00:00:00.000Z",
    step: null,
    error: null,
    index,
    address: `10.0.0.${index}`,
    prefixLength: 24,
    gateway: "10.0.0.254",
    cluster: "c",
    role: name === "c-w1" ? "worker" : "manager",
    swarm: null,
    daemonArguments: [],
    daemonEnvironment: [],
  };
}
