import { expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import {
  firstServingTask,
  second,
  specWith,
  upgradedSwarmWith,
} from "../testing/silence-fixture.ts";
import { Leases } from "./leases.ts";
import { createRowWriter } from "./row-writer.ts";

/** Starts a task with a lease of 30 s, which the leader expires after 35 s. */
async function setUp() {
  const spec = specWith([], { labels: { "shoal.exclusive": "30s" } });
  const cluster = await upgradedSwarmWith(spec);
  const { store, clock, proposer } = cluster;
  const task = firstServingTask(cluster);
  const leader = { hasMajority: true };
  const leases = new Leases({
    store,
    clock,
    writer: createRowWriter({ store, clock, proposer, log: silentLog }),
    confirmLeadership: () =>
      leader.hasMajority ? Promise.resolve() : Promise.reject(new Error("no majority")),
  });
  leases.observe();
  const renew = async (nodeId = task.nodeId ?? ""): Promise<boolean> => {
    let isGranted = false;
    leases.request(nodeId, { sentAtMs: 1, taskIds: [task.id, "unknown"] }, (grant) => {
      expect(grant).toEqual({ sentAtMs: 1, taskIds: [task.id] });
      isGranted = true;
    });
    await clock.advance(1);
    return isGranted;
  };
  const status = () => store.view().table("tasks").get(task.id)?.status;
  return { cluster, task, leader, renew, status };
}

test("a task is replaced 1.1 leases and 2 s after its last renewal", async () => {
  const { cluster, task, renew, status } = await setUp();
  await cluster.clock.advance(34 * second);
  expect(await renew()).toBe(true);
  await cluster.clock.advance(34.9 * second);
  expect(status()?.state).toBe("running");
  await cluster.clock.advance(second);
  expect(status()).toMatchObject({
    state: "shutdown",
    error: expect.stringContaining("lease expired"),
  });
  expect(await renew()).toBe(false);
  expect(firstServingTask(cluster).id).not.toBe(task.id);
});

test("a lease is not renewed for another node, without a majority, or for a stopping task", async () => {
  const { cluster, leader, renew, status } = await setUp();
  expect(await renew("other")).toBe(false);
  leader.hasMajority = false;
  expect(await renew()).toBe(false);
  leader.hasMajority = true;
  expect(await renew()).toBe(true);
  cluster.plan = { ...cluster.plan, stopMs: () => 60 * second };
  cluster.removeService("web");
  await cluster.clock.advance(second);
  expect(status()?.state).toBe("running");
  expect(await renew()).toBe(false);
});
