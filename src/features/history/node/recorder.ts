/** Measures a node, and puts each period into its spool. It needs no manager. */

import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readChecked, writeChecked } from "../../../io/files/checked-json.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import type { HostLoad } from "../../../io/host/load.ts";
import { type Clock, waitAtMost } from "../../../lib/clock.ts";
import { CoalescedJob } from "../../../lib/coalesced-job.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { type DiskSpace, diskLevel } from "../../../model/disk-level.ts";
import type { RouteTraffic } from "../../http/model/traffic.ts";
import {
  type Batch,
  type Cursor,
  type HistoryEvent,
  type HistoryReplies,
  Measurements,
} from "../model/batch.ts";
import {
  addDiskReading,
  type DiskForecast,
  type DiskReading,
  forecastDisk,
} from "../model/disk-forecast.ts";
import { sampleSeconds } from "../model/limits.ts";
import type { Period } from "../model/point.ts";
import { Spool } from "./spool.ts";
import { measureTasks, type TaskBaselines } from "./task-meter.ts";
import { findCorrection, type TaskObserver } from "./task-observer.ts";
import {
  type CounterReading,
  createReading,
  measureTraffic,
  type TrafficBaseline,
} from "./traffic-meter.ts";

export interface HostReading extends Omit<HostLoad, "load1"> {
  readonly hostname: string;
  readonly cpus: number;
  readonly disk: DiskSpace & { readonly usedBytes: number };
}

export interface RecorderOptions {
  readonly directory: string;
  readonly accessLogPath: string;
  /** Null while the node is in no swarm. */
  readonly nodeId: () => string | null;
  readonly tasks: Pick<TaskObserver, "observe">;
  readonly readHost: () => Promise<HostReading>;
  /** Adds what only a manager knows. */
  readonly measureSwarm: (into: Measurements, period: Period) => Promise<readonly HistoryEvent[]>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** The readings at the end of the last period, from which the next daemon continues. */
interface Checkpoint extends Cursor {
  readonly nodeId: string;
  readonly at: number;
  readonly cpuSeconds: number;
  readonly tasks: TaskBaselines;
  readonly traffic: TrafficBaseline;
  readonly disk: readonly DiskReading[];
}

/** A longer time between two readings is a gap. A restart of the daemon may skip one reading. */
const periodSecondsMax = 2.5 * sampleSeconds;
const batchNumbersMax = 10_000;
/** They accumulate only while the disk hangs. The access log replaces those that are dropped. */
const counterReadingsMax = 300;
const measurementWaitMs = 800;

export class Recorder {
  readonly #options: RecorderOptions;
  readonly #spool: Spool;
  readonly #job = new CoalescedJob(() => this.#measure().catch((error) => this.#report(error)));
  #checkpoint: Checkpoint | null = null;
  #counters: CounterReading[] = [];
  #requestedAt = 0;
  #forecast: DiskForecast | null = null;
  #reportedAt = 0;

  constructor(options: RecorderOptions) {
    this.#options = options;
    this.#spool = new Spool(join(options.directory, "spool"));
  }

  /** Null unless the disk will be full soon. */
  get diskForecast(): DiskForecast | null {
    return this.#forecast;
  }

  noteCounters(traffic: readonly RouteTraffic[] | null, table: CounterReading["table"]): void {
    if (this.#counters.length >= counterReadingsMax) this.#counters = [];
    this.#counters.push(createReading(this.#now(), traffic, table));
  }

  /**
   * Ends the current period. All nodes end it at the same time `at` if their clocks agree, so that
   * the sum of their points has no step. It never rejects.
   */
  measure(at = 0): Promise<void> {
    this.#requestedAt = at;
    return this.#job.run();
  }

  async serve(cursor: Cursor | null, measureAt: number | null): Promise<HistoryReplies["batches"]> {
    const isOpen = () => this.#checkpoint?.nodeId === this.#options.nodeId();
    const work = measureAt === null && isOpen() ? this.#job.idle() : this.measure(measureAt ?? 0);
    await waitAtMost(this.#options.clock, measurementWaitMs, work);
    if (this.#checkpoint === null || !isOpen())
      throw failure("unavailable", "it has not measured anything yet");
    const { source } = this.#checkpoint;
    return {
      source,
      ...(await this.#spool.read(cursor?.source === source ? cursor.sequence : 0)),
      now: this.#now(),
    };
  }

  async #measure(): Promise<void> {
    const { tasks, readHost, measureSwarm, accessLogPath, clock } = this.#options;
    const nodeId = this.#options.nodeId();
    if (nodeId === null) {
      this.#forecast = null;
      return;
    }
    const to = Math.floor(
      Math.abs(this.#now() - this.#requestedAt) < 5 ? this.#requestedAt : this.#now(),
    );
    const saved =
      this.#checkpoint?.nodeId === nodeId ? this.#checkpoint : await this.#open(nodeId, to);
    if (saved === this.#checkpoint && to <= saved.at && to > saved.at - sampleSeconds) return;
    const host = await readHost();
    const isContinuous = to >= saved.at && to - saved.at <= periodSecondsMax;
    const period = { from: isContinuous ? saved.at : to, to };
    const into = new Measurements();
    const counters = this.#counters.splice(0);
    const disk: DiskReading = [to, host.disk.availableBytes];
    const next = {
      ...saved,
      at: to,
      cpuSeconds: host.cpuSeconds,
      tasks: measureTasks(into, period, saved.tasks, await tasks.observe(period.from, saved.tasks)),
      traffic: await measureTraffic(into, saved.traffic, counters, {
        path: accessLogPath,
        correction: findCorrection(clock),
      }),
      disk: addDiskReading(saved.disk, disk),
    };
    this.#forecast = forecastDisk(next.disk, disk, this.#forecast !== null);
    // The counter falls if the host has rebooted, which is a gap.
    const cpus = (host.cpuSeconds - saved.cpuSeconds) / (to - period.from);
    if (cpus >= 0) addHost(into, period, { ...host, nodeId }, cpus, counters.length > 0);
    const events = await measureSwarm(into, period);
    // The time keeps the numbers from repeating after a checkpoint could not be written.
    const first = Math.max(saved.sequence, this.#spool.lastSequence, to * 1000) + 1;
    const batches = await runInSlices(splitIntoBatches(into, events, first));
    this.#checkpoint = { ...next, sequence: first + batches.length };
    // A crash between these writes loses a period, whereas the other order would count it twice.
    await this.#save(host.disk).catch((error) => this.#report(error));
    for (const batch of batches)
      await this.#spool.append(batch, host.disk).catch((error) => this.#report(error));
  }

  async #open(nodeId: string, at: number): Promise<Checkpoint> {
    const saved = (await readChecked(this.#checkpointPath()).catch(
      () => null,
    )) as Checkpoint | null;
    const { directory } = this.#options;
    for (const name of await listDirectory(directory)) {
      if (/^checkpoint\.json\.tmp-\d+$/.test(name))
        await rm(join(directory, name), { force: true });
    }
    await this.#spool.open(saved?.nodeId === nodeId);
    if (saved?.nodeId === nodeId) return saved;
    const source = this.#options.random.id();
    return {
      nodeId,
      source,
      sequence: 0,
      at,
      cpuSeconds: 0,
      tasks: {},
      traffic: { countedUntil: at, position: null },
      disk: [],
    };
  }

  /** An outdated checkpoint is removed, because the next daemon would count its successors' requests again. */
  async #save(space: DiskSpace): Promise<void> {
    try {
      if (diskLevel(space, "enough") === "full") throw failure("unavailable", "the disk is full");
      await writeChecked(this.#checkpointPath(), this.#checkpoint);
    } catch (error) {
      await rm(this.#checkpointPath(), { force: true });
      throw error;
    }
  }

  /** A disk that fails is logged once in an hour. */
  #report(error: unknown): void {
    if (Math.abs(this.#now() - this.#reportedAt) < 3_600) return;
    this.#reportedAt = this.#now();
    this.#options.log.warn({ error: errorMessage(error) }, "recording the metrics history failed");
  }

  #checkpointPath(): string {
    return join(this.#options.directory, "checkpoint.json");
  }

  #now(): number {
    return this.#options.clock.now() / 1000;
  }
}

function addHost(
  into: Measurements,
  period: Period,
  host: HostReading & { nodeId: string },
  usedCpus: number,
  hasProxy: boolean,
): void {
  const { nodeId: id, hostname: name, cpus, memoryBytes, memoryAvailableBytes, disk } = host;
  into.spread({ kind: "node", id, name, stack: "", detail: "" }, period, (seconds) => ({
    cpuUs: Math.min(usedCpus, cpus) * 1e6 * seconds,
    cpuTotal: cpus * seconds,
    memory: ((memoryBytes - memoryAvailableBytes) / 1024) * seconds,
    memoryTotal: (memoryBytes / 1024) * seconds,
    disk: (disk.usedBytes / 1024) * seconds,
    diskTotal: ((disk.usedBytes + disk.availableBytes) / 1024) * seconds,
    proxySeconds: hasProxy ? seconds : 0,
  }));
}

function* splitIntoBatches(
  measurements: Measurements,
  events: readonly HistoryEvent[],
  first: number,
): Steps<Batch[]> {
  const parts: Batch["series"][number][][] = [[]];
  let numbers = 0;
  for (const series of measurements.pack()) {
    if (numbers > batchNumbersMax) {
      parts.push([]);
      numbers = 0;
    }
    parts.at(-1)?.push(series);
    numbers += series.points.length;
    yield;
  }
  return parts
    .map((series, index) => ({
      sequence: first + index,
      series,
      events: index === 0 ? events : [],
    }))
    .filter((batch) => batch.series.length + batch.events.length > 0);
}
