/**
 * Measures the services with `shoal.scale` on one node, and reports to the leader. It has no timer
 * while there is nothing to measure.
 */
import { after, type Clock, type InstantMs, monotonic, nsPerMs } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type {
  QueueReading,
  ScalingToAgent,
  ScalingToManager,
  ServiceSample,
  TrafficCount,
  TrafficKind,
} from "../../../wire/scaling.ts";
import type { AssignedTask, ServiceEndpoint } from "../../../wire/session.ts";
import type { QueueAddress } from "../model/labels.ts";
import { queueReadsMax, reportIntervalMs, requestSampleIntervalMs } from "../model/limits.ts";

/** The counts by service ID. `opened` refers to the time since the previous call. */
export type TrafficCounts = ReadonlyMap<string, TrafficCount>;

/** Each method has its own deadline. A rejection leaves the value unknown. */
export interface LoadSources {
  /** Returns the CPU time that the task has used so far, or null if it does not run. */
  readCpuNs(taskId: string): Promise<number | null>;
  readQueue(taskId: string, address: QueueAddress): Promise<number>;
  /** Called while an endpoint has `countsConnections`. */
  countConnections?(): Promise<TrafficCounts>;
  readonly proxy?: {
    /** True while the node's HTTP proxy has a route to a service with `shoal.scale`. */
    readonly countsRequests: boolean;
    countRequests(): Promise<TrafficCounts>;
  };
}

export interface ScaleReporterOptions {
  readonly sources: LoadSources;
  readonly assignments: () => {
    readonly tasks: ReadonlyMap<string, AssignedTask>;
    readonly endpoints: ReadonlyMap<string, ServiceEndpoint>;
  };
  readonly isRunning: (taskId: string) => boolean;
  readonly send: (message: ScalingToManager) => void;
  readonly clock: Clock;
  readonly log: Log;
}

export class ScaleReporter {
  readonly #options: ScaleReporterOptions;
  readonly #clock: Clock;
  readonly #queueReads = new Semaphore(queueReadsMax);
  /** The tasks from which a queue is being read. */
  readonly #readingTasks = new Set<string>();
  #cpuReadings = new Map<string, { readonly at: InstantMs; readonly cpuNs: number }>();
  /** The readings of the proxy since the last report. Null stands for one that has failed. */
  #requestReadings: (TrafficCounts | null)[] = [];
  #sequence = 0;
  /** Null while the reporter is not running. */
  #cancel: (() => void) | null = null;
  #isStopped = false;
  #loggedError = "";

  constructor(options: ScaleReporterOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Must be called when the assignments or the routes have changed. */
  refresh(): void {
    if (this.#cancel !== null || !this.#hasWork()) return;
    // The gap in the sequence tells the leader that nothing was counted in between.
    this.#sequence += 1;
    const reportAt = after(this.#clock.now(), reportIntervalMs);
    this.#schedule(reportAt, reportAt);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  /** Never rejects. */
  async readQueue({ taskId, address }: ScalingToAgent): Promise<void> {
    const { sources, assignments, send } = this.#options;
    if (!assignments().tasks.has(taskId) || this.#readingTasks.has(taskId)) return;
    this.#readingTasks.add(taskId);
    const reading: QueueReading = await this.#queueReads
      .run(() => sources.readQueue(taskId, address))
      .then(
        (length) => ({ length }),
        (error: unknown) => ({ problem: errorMessage(error) }),
      );
    this.#readingTasks.delete(taskId);
    if (!this.#isStopped) send({ kind: "queue-reading", taskId, reading });
  }

  #hasWork(): boolean {
    if (this.#isStopped) return false;
    const countsRequests = this.#options.sources.proxy?.countsRequests === true;
    return countsRequests || this.#listTasks().length > 0 || this.#countsConnections();
  }

  #listTasks(): readonly AssignedTask[] {
    return [...this.#options.assignments().tasks.values()].filter(({ isMeasured }) => isMeasured);
  }

  #countsConnections(): boolean {
    return [...this.#options.assignments().endpoints.values()].some((e) => e.countsConnections);
  }

  #schedule(at: InstantMs, reportAt: InstantMs): void {
    this.#cancel = this.#clock.wakeAt(at, () => void this.#run(at >= reportAt, reportAt));
  }

  async #run(isReportDue: boolean, reportAt: InstantMs): Promise<void> {
    const startedAt = this.#clock.now();
    const { proxy } = this.#options.sources;
    if (proxy?.countsRequests) {
      this.#requestReadings.push(await this.#read("requests", proxy.countRequests()));
    }
    const hasRequests = this.#requestReadings.some((counts) => (counts?.size ?? 0) > 0);
    if (isReportDue) await this.#report();
    if (!this.#hasWork()) {
      this.#cancel = null;
      this.#requestReadings = [];
      this.#cpuReadings.clear();
      return;
    }
    const nextReportAt = isReportDue ? after(startedAt, reportIntervalMs) : reportAt;
    const sampleAt = after(this.#clock.now(), requestSampleIntervalMs);
    this.#schedule(hasRequests && sampleAt < nextReportAt ? sampleAt : nextReportAt, nextReportAt);
  }

  async #report(): Promise<void> {
    const { sources, send } = this.#options;
    const connections = this.#countsConnections() ? sources.countConnections?.() : undefined;
    const traffic: readonly (readonly [TrafficKind, TrafficCounts | null])[] = [
      ["requests", averageRequests(this.#requestReadings.splice(0))],
      ["connections", connections ? await this.#read("connections", connections) : null],
    ];
    const samples = new Map<string, ServiceSample>();
    for (const [serviceId, cpu] of await this.#measureCpu()) {
      samples.set(serviceId, { serviceId, cpu });
    }
    for (const [kind, counts] of traffic) {
      for (const [serviceId, count] of counts ?? []) {
        if (count.open + count.opened === 0) continue;
        samples.set(serviceId, { ...samples.get(serviceId), serviceId, [kind]: count });
      }
    }
    if (this.#isStopped) return;
    this.#sequence += 1;
    const counted = traffic.flatMap(([kind, counts]) => (counts === null ? [] : kind));
    const services = [...samples.values()];
    send({ kind: "scale-report", sequence: this.#sequence, counted, services });
  }

  /** A task is measured only once it is running, so that the work of its start does not count. */
  async #measureCpu(): Promise<ReadonlyMap<string, Record<string, number>>> {
    const { sources, isRunning } = this.#options;
    const before = this.#cpuReadings;
    this.#cpuReadings = new Map();
    const byService = new Map<string, Record<string, number>>();
    for (const { id, serviceId } of this.#listTasks()) {
      const cpuNs = isRunning(id) ? await this.#read("CPU", sources.readCpuNs(id)) : null;
      if (cpuNs === null) continue;
      const [at, last] = [this.#clock.now(), before.get(id)];
      this.#cpuReadings.set(id, { at, cpuNs });
      if (last === undefined || at <= last.at || cpuNs < last.cpuNs) continue;
      const cores = byService.get(serviceId) ?? {};
      cores[id] = Number(((cpuNs - last.cpuNs) / nsPerMs / (at - last.at)).toFixed(4));
      byService.set(serviceId, cores);
    }
    return byService;
  }

  /** The leader treats what is missing from a report as unknown. */
  #read<T>(metric: string, reading: Promise<T>): Promise<T | null> {
    return reading.catch((cause: unknown) => {
      const error = errorMessage(cause);
      if (error !== this.#loggedError) {
        this.#options.log.warn({ metric, error }, "measuring the load of services failed");
      }
      this.#loggedError = error;
      return null;
    });
  }
}

/** Returns null unless the last reading has succeeded, which also covers the time of failed ones. */
function averageRequests(readings: readonly (TrafficCounts | null)[]): TrafficCounts | null {
  if (!readings.at(-1)) return null;
  const successes = readings.filter((counts) => counts !== null);
  const totals = new Map<string, TrafficCount>();
  for (const [serviceId, count] of successes.flatMap((counts) => [...counts])) {
    const { open = 0, opened = 0 } = totals.get(serviceId) ?? {};
    totals.set(serviceId, {
      open: open + count.open / successes.length,
      opened: opened + count.opened,
    });
  }
  return totals;
}
