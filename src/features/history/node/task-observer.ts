/** Reads the counters of this node's task containers. */
import type { Engine } from "../../../engine/engine.ts";
import { type Clock, waitAtMost } from "../../../lib/clock.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import type { Container } from "../../../model/container.ts";
import type { AssignedTask } from "../../../wire/session.ts";
import { getStack } from "../../access/model/user.ts";
import type { Subject } from "../model/batch.ts";
import type { ObservedTask, TaskBaselines, TaskCounters, TaskReading } from "./task-meter.ts";

const concurrentReadingsMax = 16;
const readingsWaitMs = 5_000;
/** The stop of a task does not wait longer for its last reading. */
const lastReadingWaitMs = 100;

export interface TaskObserverOptions {
  readonly engine: Pick<Engine, "list" | "control">;
  /** A cheap way to read a container's counters. If it returns null, the engine is asked. */
  readonly readCounters: (containerId: string) => TaskCounters | null;
  readonly findTask: (taskId: string) => AssignedTask | undefined;
  /** The corrected clock. */
  readonly clock: Clock;
}

export class TaskObserver {
  readonly #options: TaskObserverOptions;
  /** The last readings of the tasks that were stopped, whose containers may be gone. */
  readonly #stopped = new Map<string, ObservedTask>();

  constructor(options: TaskObserverOptions) {
    this.#options = options;
  }

  /** Reads a container's counters before they disappear with it. It never rejects. */
  async beforeStop(container: Container): Promise<void> {
    const service = this.#findService(container, {});
    if (service === undefined) return;
    const note = async () => {
      const reading = await this.#read(container);
      if (reading === null) return;
      this.#stopped.set(container.id, {
        ...this.#describe(container, service),
        endedAt: reading.at,
        reading,
      });
    };
    await waitAtMost(this.#options.clock, lastReadingWaitMs, note());
  }

  /** Returns the tasks that have run since the time `since`. */
  async observe(since: number, baselines: TaskBaselines): Promise<readonly ObservedTask[]> {
    const { engine, clock } = this.#options;
    const containers = await engine.list();
    const tasks = new Map<string, ObservedTask>();
    const observeOne = async (container: Container) => {
      const service = this.#findService(container, baselines);
      if (service === undefined || container.startedAt === null) return;
      const observed = this.#describe(container, service);
      if ((observed.endedAt ?? since) >= since)
        tasks.set(container.id, { ...observed, reading: await this.#read(container) });
    };
    const observeAll = async () => {
      const slices = new TimeSlices();
      for (let start = 0; start < containers.length; start += concurrentReadingsMax) {
        if (slices.isExpired()) await slices.next();
        await Promise.all(containers.slice(start, start + concurrentReadingsMax).map(observeOne));
      }
    };
    await waitAtMost(clock, readingsWaitMs, observeAll());
    for (const [id, task] of this.#stopped) if (!tasks.get(id)?.reading) tasks.set(id, task);
    this.#stopped.clear();
    return [...tasks.values()];
  }

  /** A release step or a console is no replica, and its peak says nothing about the service's. */
  #findService({ id, labels }: Container, baselines: TaskBaselines): Subject | undefined {
    const task = this.#options.findTask(labels["com.docker.swarm.task.id"] ?? "");
    return task?.serviceId && !task.isOneOff ? toSubject(task) : baselines[id]?.service;
  }

  #describe({ id, state, startedAt, finishedAt }: Container, service: Subject) {
    const endedAt = state === "running" ? null : this.#toSeconds(finishedAt ?? 0);
    return { containerId: id, service, startedAt: this.#toSeconds(startedAt ?? 0), endedAt };
  }

  async #read({ id, state }: Container): Promise<TaskReading | null> {
    const { readCounters, clock } = this.#options;
    const counters = (state === "running" ? readCounters(id) : null) ?? (await this.#askEngine(id));
    return counters === null ? null : { at: clock.now() / 1000, ...counters };
  }

  async #askEngine(id: string): Promise<TaskCounters | null> {
    const usage = await this.#options.engine.control.usage(id).catch(() => null);
    if (usage === null) return null;
    const { cpu, memory } = usage;
    return {
      cpuUs: Math.round(cpu.totalNs / 1000),
      periods: cpu.periods,
      throttledPeriods: cpu.throttledPeriods,
      memoryKib: Math.max(0, memory.usageBytes - memory.inactiveFileBytes) / 1024,
    };
  }

  /** The times of a container are those of the host's clock. */
  #toSeconds(hostMs: number): number {
    return hostMs / 1000 + findCorrection(this.#options.clock);
  }
}

/** Returns the seconds by which a corrected clock is ahead of the host's. */
export function findCorrection(clock: Clock): number {
  return Math.round((clock.now() - (clock.uncorrected ?? clock).now()) / 1000);
}

function toSubject({ serviceId: id, serviceName: name, serviceLabels }: AssignedTask): Subject {
  return { kind: "service", id, name, stack: getStack(serviceLabels) ?? "", detail: "" };
}
