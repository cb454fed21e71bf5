/** Measures the node periodically, and keeps its conditions. */

import { pollFileSystem } from "../../io/host/load.ts";
import { listHungMounts } from "../../io/user-paths/user-paths.ts";
import { after, type Clock, monotonic, policyClock, wakeAligned } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { describeClockDoubt } from "../../model/clock-doubt.ts";
import { diskLevel } from "../../model/disk-level.ts";
import type { NodeCondition } from "../../model/node.ts";
import { conditionWarning, describeCondition } from "../../model/node-conditions.ts";
import type { ConditionSource } from "../../worker/condition-source.ts";
import { assess, type Finding, type Readings } from "./assess.ts";
import type { CauseFinders } from "./causes.ts";
import { DiskProbe } from "./disk-probe.ts";
import type { HostSupplies } from "./host-supplies.ts";
import type { MemoryReserve } from "./memory-reserve.ts";
import type { NodeClock } from "./node-clock.ts";
import { ConditionTracker } from "./tracker.ts";

const tickMs = 2_000;
/** How long a caller waits for a measurement of the disk, which may be hung. */
const examineMsMax = 1_000;
/** How often the cause of a lasting condition is searched again. */
const causeRefreshMs = 30_000;

export interface MonitorOptions {
  readonly dataRoot: string;
  readonly supplies: HostSupplies;
  readonly reserve: MemoryReserve;
  readonly causes: CauseFinders;
  /** Returns the ID of the task that has filled the disk, or null. */
  readonly findFiller: () => string | null;
  readonly nodeClock: NodeClock;
  readonly clock: Clock;
  readonly log: Log;
}

export class ConditionMonitor implements ConditionSource {
  readonly #options: MonitorOptions;
  readonly #clock: Clock;
  readonly #probe: DiskProbe;
  readonly #tracker = new ConditionTracker();
  readonly #listeners = new Set<() => void>();
  /** The cause of each current finding, by kind, and when it is searched again. */
  readonly #causes = new Map<string, { text: string | null; searchAt: number }>();
  #disk: Readings["disk"] = null;
  #diskReading: Promise<void> | null = null;
  #hasRefusedForSpace = false;
  #clockOffsetMs = 0;
  readonly #finders: (() => readonly Finding[])[] = [];
  #cancelTick: () => void = () => {};

  constructor(options: MonitorOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#probe = new DiskProbe(options.dataRoot, this.#clock);
  }

  /** Resolves after the first measurement, so that a sick node does not register as healthy. */
  async start(): Promise<void> {
    await this.examine(false);
    this.#scheduleTick();
  }

  stop(): void {
    this.#cancelTick();
  }

  /** The memory that all containers may use together. */
  get containerMemoryBytes(): number {
    return this.#options.reserve.containerBytes;
  }

  current(): readonly NodeCondition[] {
    return this.#tracker.conditions;
  }

  /** Returns the warnings for this node's own `docker info`. */
  warnings(): readonly string[] {
    const warnings = this.current().map((condition) => conditionWarning("This node", condition));
    const doubt = this.#options.nodeClock.findDoubt();
    if (doubt === null) return warnings;
    const downtime = doubt.kind === "jump" && doubt.offsetMs > 0 ? ", or the host was off" : "";
    return [
      ...warnings,
      `WARNING: This node's clock ${describeClockDoubt(doubt)}${downtime}.\n         No logs, backups or images expire on it until the time is confirmed.`,
    ];
  }

  async examine(didNotFit: boolean): Promise<void> {
    await new Promise<unknown>((resolve) => {
      const cancel = this.#clock.wakeAt(after(this.#clock.now(), examineMsMax), () =>
        resolve(null),
      );
      void Promise.all([this.#readDisk(), this.#probe.run()]).then(resolve).then(cancel);
    });
    this.#hasRefusedForSpace ||= didNotFit;
    this.#evaluate();
  }

  setClockOffset(offsetMs: number, confirmedTimeMs?: number): void {
    if (!Number.isFinite(offsetMs)) return;
    this.#clockOffsetMs = offsetMs;
    this.#options.nodeClock.noteSwarmTime(offsetMs, confirmedTimeMs);
  }

  /** Adds the findings that another component makes, such as the mesh. */
  include(find: () => readonly Finding[]): void {
    this.#finders.push(find);
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #scheduleTick(): void {
    this.#cancelTick = wakeAligned(this.#clock, tickMs, () => {
      this.#scheduleTick();
      this.#options.reserve.enforce();
      this.#options.nodeClock.update();
      this.#probe.tick(tickMs);
      // A reading that has not returned since the last tick must not delay the other conditions.
      if (this.#diskReading !== null) this.#evaluate();
      else void this.#readDisk().then(() => this.#evaluate());
    });
  }

  #readDisk(): Promise<void> {
    this.#diskReading ??= pollFileSystem(this.#options.dataRoot)
      .then(
        ({ bsize, blocks, bavail, files, ffree }) => {
          const space = { sizeBytes: bsize * blocks, availableBytes: bsize * bavail };
          const level = diskLevel(space, this.#disk?.level ?? "enough");
          this.#disk = { ...space, level, inodes: { total: files, free: ffree } };
        },
        // The test write reports a disk that fails.
        () => {
          this.#disk = null;
        },
      )
      .finally(() => {
        this.#diskReading = null;
      });
    return this.#diskReading;
  }

  #evaluate(): void {
    const { supplies, log } = this.#options;
    this.#hasRefusedForSpace &&= this.#disk !== null && this.#disk.level !== "enough";
    const findings = assess({
      disk: this.#disk,
      hasRefusedForSpace: this.#hasRefusedForSpace,
      probe: this.#probe.result,
      memory: supplies.memory(),
      memoryStallPercent: supplies.memoryStallPercent(),
      processIds: supplies.processIds(),
      clockOffsetMs: this.#clockOffsetMs,
      hungMounts: listHungMounts(),
    });
    for (const kind of this.#causes.keys()) {
      if (!findings.some((finding) => finding.kind === kind)) this.#causes.delete(kind);
    }
    const before = this.current();
    this.#tracker.update(
      [
        ...findings.map((finding) => this.#withFiller(this.#withCause(finding))),
        ...this.#finders.flatMap((find) => find()),
      ],
      policyClock(this.#clock).now(),
      this.#clock.now(),
    );
    const conditions = this.current();
    if (conditions === before) return;
    const summarize = (list: readonly NodeCondition[]) =>
      list.map(({ kind, effect }) => `${kind} ${effect}`).join();
    if (summarize(conditions) !== summarize(before)) {
      log.warn({ conditions: conditions.map(describeCondition) }, "the node's conditions changed");
    }
    for (const listener of this.#listeners) listener();
  }

  #withFiller(finding: Finding): Finding {
    const isFull = finding.kind === "disk-full" || finding.kind === "inodes";
    const filledBy = isFull ? this.#options.findFiller() : null;
    return filledBy === null ? finding : { ...finding, filledBy };
  }

  /** Adds the cause that is known, and searches for it in the background when that is due. */
  #withCause(finding: Finding): Finding {
    const { causes, log } = this.#options;
    const find = causes[finding.kind];
    if (find === undefined) return finding;
    const entry = this.#causes.get(finding.kind) ?? { text: null, searchAt: 0 };
    this.#causes.set(finding.kind, entry);
    const clock = policyClock(this.#clock);
    if (clock.now() >= entry.searchAt) {
      entry.searchAt = Number.POSITIVE_INFINITY;
      void find()
        .catch((error: unknown) => {
          log.warn({ error: errorMessage(error) }, `finding the cause of ${finding.kind} failed`);
          return null;
        })
        .then((text) => {
          entry.text = text?.slice(0, 300) ?? null;
          entry.searchAt = clock.now() + causeRefreshMs;
        });
    }
    return entry.text === null ? finding : { ...finding, cause: entry.text };
  }
}
