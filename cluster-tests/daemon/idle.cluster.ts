/**
 * Bounds the wakeups of an idle daemon, which are most of its CPU use. It counts how often the main
 * thread goes to sleep, which the load of the host hardly changes.
 */
import { readFile } from "node:fs/promises";
import { setTimeout as pass } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { pidsOf } from "../lib/kill.ts";
import { Swarm } from "../lib/swarm.ts";

/** It covers one run of the periodic work, except for the rare. */
const windowMs = 2_000;
/** A new timer should use `wakeAligned` and a period of at least a second, or wait for an event. */
const wakeupsPerSecondMax = 12;
/** A daemon that has just started has more to do, so the measurement is repeated for this long. */
const settleMsMax = 40_000;

async function countSleeps(pid: number | undefined): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  return Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(status)?.[1]);
}

test("an idle manager rarely wakes up", async () => {
  const swarm = new Swarm("idle", 1, 0);
  await swarm.make();
  onTestFinished(() => swarm.destroy());
  const [pid] = await pidsOf(swarm.storage, swarm.managers[0] ?? "", "shoald");
  const measure = async (): Promise<number> => {
    const before = await countSleeps(pid);
    await pass(windowMs);
    return ((await countSleeps(pid)) - before) / (windowMs / 1_000);
  };
  await expect.poll(measure, { timeout: settleMsMax }).toBeLessThanOrEqual(wakeupsPerSecondMax);
});
