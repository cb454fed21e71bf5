/** The recent CPU and memory usage of tasks, which a node keeps in memory on request. */

export const usageSampleIntervalMs: number = 15_000;
export const usageRetentionMs: number = 3_600_000;
/**
 * @limit Dashboard: Tasks with usage samples on one node. The task with the oldest reading is
 * evicted.
 */
export const usageTasksMax: number = 1_000;
/** @limit Dashboard: Tasks in an answer of `/shoal/v1/dashboard/usage`. */
export const usageResponseTasksMax: number = 50;

/** The CPUs are the average since the previous sample. */
export type UsageSample = readonly [timeMs: number, cpus: number, memoryBytes: number];

export interface TaskUsageJson {
  readonly TaskID: string;
  /** The samples, oldest first. */
  readonly Samples: readonly UsageSample[];
}

export interface UsageReading {
  readonly taskId: string;
  readonly serviceId: string;
  readonly atMs: number;
  /** The CPU time that the container has used since it started. */
  readonly cpuNs: number;
  readonly memoryBytes: number;
}

interface Series {
  readonly last: UsageReading;
  readonly samples: readonly UsageSample[];
}

export class UsageHistory {
  /** The series by task ID. The series with the oldest reading comes first. */
  readonly #series = new Map<string, Series>();

  /** The first reading of a task yields no sample, because CPU usage is a difference. */
  record(reading: UsageReading): void {
    const { taskId, atMs, cpuNs, memoryBytes } = reading;
    const { last = reading, samples = [] } = this.#series.get(taskId) ?? {};
    const kept = samples.slice(1 - usageRetentionMs / usageSampleIntervalMs);
    if (atMs > last.atMs && cpuNs >= last.cpuNs) {
      const cpus = (cpuNs - last.cpuNs) / ((atMs - last.atMs) * 1e6);
      kept.push([atMs, Math.round(cpus * 1e4) / 1e4, memoryBytes]);
    }
    this.#series.delete(taskId);
    this.#series.set(taskId, { last: reading, samples: kept });
    const [oldest] = this.#series.keys();
    if (this.#series.size > usageTasksMax && oldest !== undefined) this.#series.delete(oldest);
  }

  /** Removes the tasks that have had no reading within the retention time. */
  expire(nowMs: number): void {
    for (const [taskId, { last }] of this.#series) {
      if (nowMs - last.atMs > usageRetentionMs) this.#series.delete(taskId);
    }
  }

  /** Returns the samples of a service's most recently measured tasks. */
  read(serviceId: string, nowMs: number): readonly TaskUsageJson[] {
    return [...this.#series.values()]
      .filter(({ last }) => last.serviceId === serviceId)
      .slice(-usageResponseTasksMax)
      .map(({ last, samples }) => ({
        TaskID: last.taskId,
        Samples: samples.filter(([timeMs]) => nowMs - timeMs <= usageRetentionMs),
      }))
      .filter(({ Samples }) => Samples.length > 0);
  }
}
