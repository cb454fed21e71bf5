/** Creates and starts the monitor of this node's conditions. */
import type { Engine } from "../../engine/engine.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Config } from "../config/config.ts";
import { createCauseFinders, type DiskCauses } from "./causes.ts";
import { HostSupplies } from "./host-supplies.ts";
import { MemoryReserve } from "./memory-reserve.ts";
import { ConditionMonitor } from "./monitor.ts";

export async function openConditions(options: {
  readonly config: Config;
  readonly engine: Engine;
  readonly disk: DiskCauses;
  readonly clock: Clock;
  readonly log: Log;
}): Promise<ConditionMonitor> {
  const { config, engine, disk, clock, log } = options;
  const supplies = new HostSupplies(config.cgroupParent);
  const monitor = new ConditionMonitor({
    dataRoot: config.dataRoot,
    supplies,
    reserve: new MemoryReserve(supplies, config, log),
    causes: createCauseFinders(engine, supplies, disk),
    clock,
    log,
  });
  await monitor.start();
  return monitor;
}
