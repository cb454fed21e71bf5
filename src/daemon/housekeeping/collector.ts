/** Decides when a node collects garbage, and removes it until the disk has enough free space. */
import { after, type Clock, type InstantMs, policyClock } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { type DiskLevel, type DiskSpace, diskLevel } from "../../model/disk-level.ts";
import type { Garbage, GarbageReport } from "../../model/garbage.ts";
import type { GarbageScope, GarbageSource } from "./garbage-source.ts";

const checkIntervalMs = 15_000;
/** The pause after a collection that left the disk low, unless an image arrives. */
const retryIntervalMs = 60_000;
const expiryIntervalMs = 3_600_000;

export interface CollectorOptions {
  /** The sources, with the garbage that is the least valuable first. */
  readonly sources: readonly GarbageSource[];
  readonly readSpace: () => Promise<DiskSpace>;
  readonly largestDiskUse: () => Promise<string | null>;
  /** If false, only `prune` removes anything. */
  readonly isEnabled: boolean;
  readonly clock: Clock;
  readonly log: Log;
}

interface Round {
  readonly scope: GarbageScope;
  /** Why the round runs, for the log. */
  readonly cause: string;
  readonly isDryRun?: boolean;
  /** Replaces the usual sources. */
  readonly sources?: readonly GarbageSource[];
  readonly isDone?: () => Promise<boolean>;
}

export class GarbageCollector {
  readonly #options: CollectorOptions;
  readonly #clock: Clock;
  readonly #rounds = new SerialQueue();
  #level: DiskLevel = "enough";
  /** The check that has not begun yet. Further requests join it. */
  #queuedCheck: Promise<void> | null = null;
  #retryAt = 0 as InstantMs;
  #hasWarned = false;
  #isStopped = false;
  readonly #cancelTimers = new Map<number, () => void>();

  constructor(options: CollectorOptions) {
    this.#options = options;
    this.#clock = policyClock(options.clock);
  }

  start(): void {
    if (!this.#options.isEnabled) return;
    this.#repeat(checkIntervalMs, async () => {
      if (this.#clock.now() >= this.#retryAt) await this.check();
    });
    this.#repeat(expiryIntervalMs, () =>
      this.#rounds.run(() => this.#collect({ scope: "expired", cause: "hourly cleanup" })),
    );
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancelTimers.values()) cancel();
  }

  /** Collects garbage if the disk is low. It never rejects. */
  check(): Promise<void> {
    if (!this.#options.isEnabled) return Promise.resolve();
    this.#queuedCheck ??= this.#rounds
      .run(() => {
        this.#queuedCheck = null;
        return this.#collectIfLow();
      })
      .catch((error: unknown) => this.#logFailure(error));
    return this.#queuedCheck;
  }

  /** Removes all image garbage after an image did not fit. Returns true if that freed any space. */
  async makeRoomForImage(): Promise<boolean> {
    if (!this.#options.isEnabled) return false;
    const round = { scope: "images", cause: "an image did not fit" } as const;
    const { removed } = await this.#rounds.run(() => this.#collect(round));
    return removed.some(({ bytes }) => bytes > 0);
  }

  /** Removes all garbage, whatever the free space. */
  prune(isDryRun: boolean): Promise<GarbageReport> {
    return this.#rounds.run(() => this.#collect({ scope: "all", cause: "prune", isDryRun }));
  }

  /** Removes all that one source yields, whatever the free space. */
  collect(source: GarbageSource, cause: string): Promise<GarbageReport> {
    return this.#rounds.run(() => this.#collect({ scope: "images", cause, sources: [source] }));
  }

  async #collectIfLow(): Promise<void> {
    const isDone = async () => {
      this.#level = diskLevel(await this.#options.readSpace(), this.#level);
      if (this.#level === "enough") this.#hasWarned = false;
      return this.#level === "enough";
    };
    if (await isDone()) return;
    const { problems } = await this.#collect({ scope: "all", cause: "low disk space", isDone });
    if (await isDone()) return;
    this.#retryAt = after(this.#clock.now(), retryIntervalMs);
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    void this.#options.largestDiskUse().then((largestUse) => {
      const message = "the disk is still low, and nothing else can be removed safely";
      this.#options.log.warn({ largestUse, problems }, message);
    });
  }

  async #collect(round: Round): Promise<GarbageReport> {
    const { scope, cause, isDryRun = false, isDone, sources = this.#options.sources } = round;
    const { log } = this.#options;
    const report = { removed: [] as Garbage[], problems: [] as string[] };
    for (const source of sources) {
      for await (const { remove, ...garbage } of source(scope, (p) => report.problems.push(p))) {
        if (this.#isStopped) return report;
        try {
          if (!isDryRun && !(await remove())) continue;
        } catch (error) {
          report.problems.push(`removing ${garbage.kind} ${garbage.name}: ${errorMessage(error)}`);
          continue;
        }
        report.removed.push(garbage);
        const { name: item, ...fields } = garbage;
        if (!isDryRun) log.info({ item, ...fields, cause }, "removed garbage");
        if (await isDone?.()) return report;
      }
    }
    return report;
  }

  #repeat(intervalMs: number, work: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    const cancel = this.#clock.wakeAt(after(this.#clock.now(), intervalMs), () => {
      work()
        .catch((error: unknown) => this.#logFailure(error))
        .finally(() => this.#repeat(intervalMs, work));
    });
    this.#cancelTimers.set(intervalMs, cancel);
  }

  #logFailure(error: unknown): void {
    this.#options.log.warn({ error: errorMessage(error) }, "collecting garbage failed");
  }
}
