/** Connects the metrics history to this node's engine, proxy, conditions and swarm. */
import { cpus, hostname } from "node:os";
import { join } from "node:path";
import { NodeHistory } from "../features/history/backend/node-history.ts";
import type { DiskForecast } from "../features/history/model/disk-forecast.ts";
import { formatPeriod } from "../features/history/model/sizing.ts";
import { createCounterReader } from "../features/history/node/adapters/cgroup-counters.ts";
import { TaskObserver, type TaskObserverOptions } from "../features/history/node/task-observer.ts";
import type { AskNode } from "../features/history/store/collector.ts";
import { accessLogPath } from "../features/http/model/proxy.ts";
import type { HttpProxy } from "../features/http/node/proxy.ts";
import { requestHistory } from "../io/cluster/client.ts";
import { hostLoad } from "../io/host/load.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { dialNode } from "../membership/advertised-addresses.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { formatDiskSize } from "../model/disk-usage.ts";
import { readDiskSpace, readScarcerSpace } from "./adapters/disk-usage/measure.ts";
import type { Finding } from "./conditions/assess.ts";
import { readText } from "./conditions/host-supplies.ts";
import type { ConditionMonitor } from "./conditions/monitor.ts";

export interface HistoryOptions extends Omit<TaskObserverOptions, "readCounters"> {
  readonly cgroupParent: string;
  readonly dataRoot: string;
  readonly proxy: Pick<HttpProxy, "onCounters">;
  readonly conditions: Pick<ConditionMonitor, "include">;
  readonly swarm: () => SwarmNode;
  readonly random: Random;
  readonly log: Log;
}

export function openHistory(options: HistoryOptions): {
  history: NodeHistory;
  taskObserver: TaskObserver;
} {
  const { dataRoot, proxy, conditions, swarm, clock, random, log } = options;
  const readCounters = createCounterReader(options.cgroupParent, readText("/proc/self/mountinfo"));
  const taskObserver = new TaskObserver({ ...options, readCounters });
  const cpuCount = cpus().length;
  const history = new NodeHistory({
    directory: join(dataRoot, "history"),
    accessLogPath: join(dataRoot, accessLogPath),
    membership: () => swarm().state(),
    tasks: taskObserver,
    readHost: async () => ({
      ...hostLoad(),
      hostname: hostname(),
      cpus: cpuCount,
      disk: await readDiskSpace(dataRoot),
    }),
    readSpace: () => readScarcerSpace(dataRoot),
    ask: ((node, request) =>
      requestHistory(
        dialNode(swarm().state(), node),
        swarm().identity(),
        node.id,
        request,
      )) as AskNode,
    clock,
    random,
    log: log.child({ part: "history" }),
  });
  proxy.onCounters((traffic, table) => history.recorder.noteCounters(traffic, table));
  conditions.include(() => describeForecast(history.recorder.diskForecast));
  return { history, taskObserver };
}

/** The values are rounded, because each change of a condition is written to Raft. */
function describeForecast(forecast: DiskForecast | null): readonly Finding[] {
  if (forecast === null) return [];
  const rate = formatDiskSize(Number(forecast.bytesPerDay.toPrecision(1)));
  const message = `the disk of the data root loses about ${rate} of free space a day, and will be full in ${formatPeriod(forecast.secondsLeft)} at this rate`;
  return [{ kind: "disk-filling", effect: "warn", message, onsetMs: 0 }];
}
