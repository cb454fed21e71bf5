/** Decides when a node collects garbage, and removes it until the disk has enough free space. */
import { after, type Clock, type InstantMs, policyClock } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import {
  type DiskLevel,
  type DiskSpace,
  diskLevel,
  diskThresholds,
} from "../../model/disk-level.ts";
import { type CopyKind, spaceForCopy } from "../../model/disk-reserve.ts";
import type { Garbage, GarbageReport } from "../../model/garbage.ts";
import type { GarbageScope, GarbageSource, Shortage } from "./garbage-source.ts";

const checkIntervalMs = 15_000;
/** The pause after a collection that left the disk low, unless an image arrives. */
const retryIntervalMs = 60_000;
const expiryIntervalMs = 3_600_000;
/** Old revisions keep their images on a low disk if they would free less than this share of it. */
const worthwhileShare = 0.01;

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
  readonly shortage?: Shortage;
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
  readonly #listeners = new Set<(removed: readonly Garbage[]) => void>();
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

  /**
   * Removes images and build cache until `bytes` fit above the disk's reserve. For a copy, old
   * revisions keep their images. It never rejects.
   */
  async makeRoom(bytes: number, copy?: CopyKind): Promise<void> {
    const readMissingBytes = async () =>
      bytes - spaceForCopy(await this.#options.readSpace(), copy);
    const isDone = async () => (await readMissingBytes()) <= 0;
    const shortage = {
      readWorthwhileBytes: copy === undefined ? readMissingBytes : async () => Infinity,
    };
    const round = { scope: "images", cause: "an image did not fit", isDone, shortage } as const;
    try {
      if (!this.#options.isEnabled || (await isDone())) return;
      await this.#rounds.run(async () => (await isDone()) || this.#collect(round));
    } catch (error) {
      this.#logFailure(error);
    }
  }

  /** Calls `listener` after each round that has freed space in a shortage, until the result is called. */
  watch(listener: (removed: readonly Garbage[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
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
    const readWorthwhileBytes = async () => {
      const { sizeBytes, availableBytes } = await this.#options.readSpace();
      const missingBytes = diskThresholds(sizeBytes).lowUntil - availableBytes;
      return Math.min(missingBytes, sizeBytes * worthwhileShare);
    };
    const round = { scope: "all", cause: "low disk space", isDone } as const;
    const { problems } = await this.#collect({ ...round, shortage: { readWorthwhileBytes } });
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
    const report = await this.#removeGarbage(round);
    if (round.shortage !== undefined && report.removed.length > 0)
      for (const listener of this.#listeners) listener(report.removed);
    return report;
  }

  async #removeGarbage(round: Round): Promise<GarbageReport> {
    const { scope, cause, isDryRun = false, isDone, sources = this.#options.sources } = round;
    const { log } = this.#options;
    const report = { removed: [] as Garbage[], problems: [] as string[] };
    const reportProblem = (problem: string) => void report.problems.push(problem);
    for (const source of sources) {
      for await (const { remove, ...garbage } of source(scope, reportProblem, round.shortage)) {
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
