/** Creates and starts the monitor of this node's conditions. */
import { readFile } from "node:fs/promises";
import { uptime } from "node:os";
import { join } from "node:path";
import type { Engine } from "../../engine/engine.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Config } from "../config/config.ts";
import { createCauseFinders, type DiskCauses } from "./causes.ts";
import { HostSupplies } from "./host-supplies.ts";
import { MemoryReserve } from "./memory-reserve.ts";
import { ConditionMonitor } from "./monitor.ts";
import { NodeClock } from "./node-clock.ts";

export async function openNodeClock(dataRoot: string, clock: Clock, log: Log): Promise<NodeClock> {
  const bootId = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
  const path = join(dataRoot, "clock.json");
  const readUptimeMs = () => 1_000 * uptime();
  return await NodeClock.open({ path, bootId, readUptimeMs, clock, log });
}

export async function openConditions(options: {
  readonly config: Config;
  readonly engine: Engine;
  readonly disk: DiskCauses;
  readonly findFiller: () => string | null;
  readonly nodeClock: NodeClock;
  readonly clock: Clock;
  readonly log: Log;
}): Promise<ConditionMonitor> {
  const { config, engine, disk, findFiller, nodeClock, clock, log } = options;
  const supplies = new HostSupplies(config.cgroupParent);
  const monitor = new ConditionMonitor({
    dataRoot: config.dataRoot,
    supplies,
    reserve: new MemoryReserve(supplies, config, log),
    causes: createCauseFinders(engine, supplies, disk),
    findFiller,
    nodeClock,
    clock,
    log,
  });
  await monitor.start();
  return monitor;
}
