/** Turns readings of the counters of task containers into the points of their services. */
import type { Measurements, Subject } from "../model/batch.ts";
import type { Period } from "../model/point.ts";

export interface TaskCounters {
  readonly cpuUs: number;
  readonly periods: number;
  readonly throttledPeriods: number;
  readonly memoryKib: number;
}

export interface TaskReading extends TaskCounters {
  /** In Unix seconds, with a fraction. */
  readonly at: number;
}

export interface ObservedTask {
  readonly containerId: string;
  readonly service: Subject;
  readonly startedAt: number;
  /** Null while it runs. */
  readonly endedAt: number | null;
  /** Null if the task has exited by itself, which also removes its counters. */
  readonly reading: TaskReading | null;
}

/** By container ID, the last reading, and the one since which the next peak of the CPU is measured. */
export type TaskBaselines = Readonly<
  Record<
    string,
    {
      readonly service: Subject;
      readonly last: TaskReading;
      readonly peakStart: Pick<TaskReading, "at" | "cpuUs">;
    }
  >
>;

/** A peak is the average of about a minute, however often the tasks are read. */
const peakSecondsMin = 45;

/** Returns the baselines for the next period. */
export function measureTasks(
  into: Measurements,
  period: Period,
  baselines: TaskBaselines,
  tasks: Iterable<ObservedTask>,
): TaskBaselines {
  const next: Record<string, TaskBaselines[string]> = {};
  for (const { containerId, service, startedAt, endedAt, reading } of tasks) {
    const zero = { at: startedAt, cpuUs: 0, periods: 0, throttledPeriods: 0, memoryKib: 0 };
    const known = baselines[containerId];
    const isNew = startedAt >= period.from;
    const before = isNew ? zero : known?.last;
    const last = reading ?? before;
    if (last === undefined || startedAt >= period.to) continue;
    const start = (isNew ? zero : known?.peakStart) ?? last;
    const hasPeak = last.at - start.at >= peakSecondsMin;
    if (endedAt === null && reading !== null) {
      const { at, cpuUs } = hasPeak ? last : start;
      next[containerId] = { service, last, peakStart: { at, cpuUs } };
    }
    // The task was not measured when the period began, or cannot be measured now.
    if (before === undefined || (endedAt === null && reading === null)) continue;
    const from = Math.max(period.from, Math.floor(startedAt));
    const to = Math.min(period.to, Math.max(from + 1, Math.floor(endedAt ?? period.to)));
    const perSecond = (name: keyof TaskReading) =>
      Math.max(0, last[name] - before[name]) / (to - from);
    into.spread(service, { from, to }, (seconds) => ({
      taskSeconds: seconds,
      cpuUs: perSecond("cpuUs") * seconds,
      periods: perSecond("periods") * seconds,
      throttledPeriods: perSecond("throttledPeriods") * seconds,
      memory: last.memoryKib * seconds,
      memoryKibMax: last.memoryKib,
      milliCpusMax: hasPeak ? (last.cpuUs - start.cpuUs) / (last.at - start.at) / 1_000 : 0,
    }));
  }
  return next;
}
