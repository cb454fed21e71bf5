/**
 * Verifies that with `--slowdown`, a manager can stall for seconds without consequences. The leader
 * is frozen for longer than the default timeouts.
 */
import { setTimeout as pass } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { Swarm } from "../lib/swarm.ts";

/** This is longer than the default election timeout and than three default heartbeats. */
const frozenMs = 4_000;

test("a frozen leader keeps its term and its sessions", async () => {
  const swarm = new Swarm("slow", 3, 0);
  await swarm.make("--engine-opt", "slowdown=20");
  onTestFinished(() => swarm.destroy());
  const [leader = "", follower = ""] = swarm.managers;
  const changes = async () => (await swarm.logs(1_000)).match(/leadership changed|session closed/g);
  const before = await changes();
  await swarm.machine("fault", leader, "freeze");
  await pass(frozenMs);
  await swarm.machine("heal");
  await swarm.docker(follower, "node", "update", "--label-add", "written=yes", leader);
  expect(await swarm.leader(follower)).toBe(leader);
  expect(await changes()).toEqual(before);
  const { UpdatedAt } = await swarm.api<{ UpdatedAt: string }>(follower, `/nodes/${leader}`);
  expect(Date.now() - Date.parse(UpdatedAt)).toBeLessThan(60_000);
});
