import { expect, test } from "vitest";
import { closingHoldMsMax } from "../../features/sleep/model/limits.ts";
import { silentLog } from "../../lib/log.ts";
import { createTestClock } from "../../manager/testing/clock.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import type { EndpointSleep, NativeHold } from "../../wire/sleep.ts";
import { planHolds, type SleepPlanInput } from "../plan/holds.ts";
import { sandboxName } from "../plan/plan.ts";
import { HoldReconciler } from "./hold-reconciler.ts";

const network = aNetwork("net");
const sandboxes = new Map([[sandboxName(network.vni), null]]);

function aPeer(serviceName: string, address: string, nodeId = "n1"): NetworkPeer {
  const names = { serviceId: serviceName, serviceName, hostname: "", containerName: "" };
  const place = { networkId: "net", nodeId, nodeAddress: "", address, mac: "" };
  return { key: address, taskId: address, aliases: [], named: true, ...names, ...place };
}

function anInput(sleep: Partial<EndpointSleep>, ...peers: NetworkPeer[]): SleepPlanInput {
  const endpoint = {
    key: "db",
    serviceName: "db",
    virtualAddresses: [{ networkId: "net", address: "10.0.0.2", aliases: [] }],
    ingressPorts: [],
    sleep: { phase: "awake", ignore: [], policy: {}, ...sleep } as const,
  };
  return { nodeId: "n1", networks: [network], peers, endpoints: [endpoint] };
}

function setUp() {
  const clock = createTestClock();
  const log: string[] = [];
  const core = { error: null as Error | null };
  const call = async (_: string, put: { holds: NativeHold[]; keepsOthers: boolean }) => {
    if (core.error !== null) throw core.error;
    log.push(`${put.keepsOthers ? "add" : "set"} ${put.holds.length}`);
  };
  const options = { native: { call } as unknown as NativeCore, clock, log: silentLog };
  const holds = new HoldReconciler(options, () => log.push("requested"));
  const pass = async (input: SleepPlanInput) => {
    await holds.around(input, sandboxes, async () => log.push("backends"));
    return log.splice(0);
  };
  return { clock, core, holds, pass };
}

const task = aPeer("db", "10.0.0.3");

test("a hold begins before the backends change, and ends after", async () => {
  const { pass } = setUp();
  expect(await pass(anInput({}, task))).toEqual(["backends"]);
  expect(await pass(anInput({ phase: "asleep" }, task))).toEqual(["add 1", "backends", "set 1"]);
  expect(await pass(anInput({}))).toEqual(["backends"]);
  expect(await pass(anInput({}, task))).toEqual(["backends", "set 0"]);
});

test("an attempt without an outcome holds the clients for a limited time", async () => {
  const { clock, pass } = setUp();
  const closing = anInput({ phase: "closing", attemptId: "a" }, task);
  expect(await pass(closing)).toContain("set 1");
  await clock.advance(closingHoldMsMax);
  expect(await pass(closing)).toEqual(["requested", "backends", "set 0"]);
});

test("a failure does not stop the pass, is reported, and is retried", async () => {
  const { core, holds, pass } = setUp();
  core.error = new Error("no queue");
  expect(await pass(anInput({}))).toEqual(["backends"]);
  expect(holds.warnings).toEqual([expect.stringContaining("no queue")]);
  core.error = null;
  expect(await pass(anInput({}))).toContain("set 1");
  expect(holds.problem).toBeNull();
});

test("only the local clients that the policy allows are held", () => {
  const peers = [aPeer("web", "10.0.0.4"), aPeer("web", "10.0.0.5", "n2"), aPeer("x", "10.0.0.6")];
  const input = anInput({ policy: { allowFrom: "web:5432" } }, ...peers);
  expect(planHolds(input, () => false)).toMatchObject([
    { addresses: ["10.0.0.2"], clients: [{ addresses: ["10.0.0.4"], ports: [5432] }] },
  ]);
});
