/**
 * Watches what containers write outside their named volumes. It kills a container that exceeds its
 * limit, and finds the tasks that have filled the disk. It polls only the free space, and measures
 * the layers when that has changed enough to matter.
 */

import type { Engine } from "../../engine/engine.ts";
import { pollFileSystem } from "../../io/host/load.ts";
import { type Clock, monotonic, waitAtMost, wakeAligned } from "../../lib/clock.ts";
import { CoalescedJob } from "../../lib/coalesced-job.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import { type DiskSample, findFillers, isBaseline } from "../../model/disk-filler.ts";
import { type DiskSpace, diskThresholds } from "../../model/disk-level.ts";
import { describeLayerExcess, getLayerLimit } from "../../model/layer-limit.ts";
import { measurePaths } from "../adapters/disk-usage/measure.ts";
import { isTask } from "./log-garbage.ts";

const pollMs = 2_000;
/** @limit Containers: Time between two checks of a writable layer's limit, in milliseconds. */
const limitPollMs = 250;
/** A layer can also grow while other files are removed, so it is measured at least this often. */
const limitRecheckMs = 10_000;
const measurementMsMax = 10_000;
/** A measurement that took longer than `limitPollMs` is followed by a pause of this many times its duration. */
const pauseFactor = 4;
/** How long the report of a task's exit waits for a measurement. */
const exitWaitMsMax = 15_000;

/** The free space, and the free inodes as the same share of the space. */
type Supplies = readonly [space: DiskSpace, inodes: DiskSpace & { readonly bytesEach: number }];
type Sizes = ReadonlyMap<string, { readonly bytes: number; readonly inodes: number }>;

export interface LayerWatchOptions {
  readonly dataRoot: string;
  readonly engine: Pick<Engine, "list" | "killWithError" | "events">;
  /** Called after a container was killed for its size. */
  readonly onKilled: () => void;
  readonly clock: Clock;
  readonly log: Log;
}

export class LayerWatch {
  readonly #options: LayerWatchOptions;
  readonly #clock: Clock;
  readonly #limitCheck = new CoalescedJob(() => this.#guard(this.#enforceLimits()));
  readonly #fillCheck = new CoalescedJob(() => this.#guard(this.#findFillers()));
  readonly #stop = new AbortController();
  readonly #cancelTimers = new Map<CoalescedJob, () => void>();
  /** The running containers that have a limit. */
  #limited: readonly Container[] = [];
  /** `roomBytes` is what the disk may lose before one of them can be over its limit. */
  #limits = { roomBytes: 0, availableBytes: 0, recheckAt: 0, pausedUntil: 0 };
  #baselines: readonly DiskSample[] = [];
  #lastSamples: readonly DiskSample[] = [];
  #fillerIds: readonly string[] = [];
  #hasFailed = false;

  constructor(options: LayerWatchOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** The task that has done most to fill the disk, while it is full. */
  get fillerId(): string | null {
    return this.#fillerIds[0] ?? null;
  }

  start(): void {
    void this.#followStarts();
    this.#repeat(this.#fillCheck, pollMs, () => true);
  }

  stop(): void {
    this.#stop.abort();
    for (const cancel of this.#cancelTimers.values()) cancel();
  }

  /** Returns true if a task that has just exited has filled the disk. It never rejects. */
  async hasFilledDisk(taskId: string): Promise<boolean> {
    // The task may have removed its files before it exited.
    if (this.#fillerIds.includes(taskId)) return true;
    const check = async () => {
      if ((await this.#readSupplies()).some(isFull)) await this.#fillCheck.run();
    };
    await waitAtMost(this.#clock, exitWaitMsMax, this.#guard(check()));
    return this.#fillerIds.includes(taskId);
  }

  async #followStarts(): Promise<void> {
    const { signal } = this.#stop;
    // A stream ends if its reader falls behind.
    while (!signal.aborted) {
      const events = this.#options.engine.events.read({ sinceNs: null, untilNs: null, signal });
      await this.#listLimited();
      for await (const { type, action } of events) {
        if (type === "container" && (action === "start" || action === "die"))
          await this.#listLimited();
      }
    }
  }

  async #listLimited(): Promise<void> {
    const known = new Set(this.#limited.map(({ id }) => id));
    this.#limited = (await this.#options.engine.list()).filter(
      (container) => container.state === "running" && getLayerLimit(container) !== null,
    );
    if (this.#limited.every(({ id }) => known.has(id))) return;
    this.#limits.recheckAt = 0;
    if (this.#cancelTimers.has(this.#limitCheck)) return;
    this.#repeat(this.#limitCheck, limitPollMs, () => this.#limited.length > 0);
  }

  async #enforceLimits(): Promise<void> {
    const [{ availableBytes }] = await this.#readSupplies();
    const [limits, containers, startedAt] = [this.#limits, this.#limited, this.#clock.now()];
    limits.roomBytes -= Math.max(0, limits.availableBytes - availableBytes);
    limits.availableBytes = availableBytes;
    const isDue = limits.roomBytes < 0 || startedAt >= limits.recheckAt;
    if (!isDue || startedAt < limits.pausedUntil || containers.length === 0) return;
    limits.recheckAt = startedAt + limitRecheckMs;
    const sizes = await this.#measure(containers, (container) => [getLayerPath(container)]);
    limits.pausedUntil =
      startedAt + pauseFactor * Math.max(0, this.#clock.now() - startedAt - limitPollMs);
    limits.roomBytes = Number.POSITIVE_INFINITY;
    const kills = containers.flatMap((container) => {
      const [bytes, limit] = [sizes.get(container.id)?.bytes ?? 0, getLayerLimit(container) ?? 0];
      if (bytes > limit) return this.#kill(container, describeLayerExcess(bytes, limit));
      limits.roomBytes = Math.min(limits.roomBytes, limit - bytes);
      return [];
    });
    // A process that does not die must not keep the other containers from being checked.
    void this.#guard(Promise.all(kills));
  }

  async #kill({ id, name }: Container, reason: string): Promise<void> {
    const { engine, log, onKilled } = this.#options;
    log.warn({ container: name }, `the container is ${reason}`);
    await engine.killWithError(id, reason);
    onKilled();
  }

  async #findFillers(): Promise<void> {
    const supplies = await this.#readSupplies();
    const hasChanged = supplies.some((supply, index) => {
      const last = this.#lastSamples[index];
      if (last === undefined || isFull(supply) !== isFull(last)) return true;
      const stepBytes = diskThresholds(supply.sizeBytes).fullBelow / 2;
      return Math.abs(supply.availableBytes - last.availableBytes) >= stepBytes;
    });
    if (!hasChanged) return;
    const tasks = (await this.#options.engine.list()).filter(isTask);
    const sizes = await this.#measure(tasks, listOwnPaths);
    const toUses = (count: (id: string) => number) =>
      tasks.map(({ id, labels }) => ({
        taskId: labels["com.docker.swarm.task.id"] ?? "",
        serviceId: labels["com.docker.swarm.service.id"] ?? "",
        bytes: count(id),
      }));
    const [space, inodes] = supplies;
    const samples = [
      { ...space, uses: toUses((id) => sizes.get(id)?.bytes ?? 0) },
      { ...inodes, uses: toUses((id) => (sizes.get(id)?.inodes ?? 0) * inodes.bytesEach) },
    ];
    // A sample during which the disk filled up would hide the growth of the task that filled it.
    const afterward = await this.#readSupplies();
    this.#baselines = samples.map((sample, index) =>
      isBaseline(afterward[index] ?? sample) && isBaseline(sample)
        ? sample
        : (this.#baselines[index] ?? sample),
    );
    this.#lastSamples = samples;
    this.#fillerIds = samples.flatMap((sample, index) =>
      findFillers(this.#baselines[index] ?? sample, sample).map(({ taskId }) => taskId),
    );
  }

  /** Returns the sum of each container's paths. A measurement that runs out of time is too small. */
  async #measure(
    containers: readonly Container[],
    listPaths: (container: Container) => readonly string[],
  ): Promise<Sizes> {
    const targets = containers.flatMap((one) =>
      listPaths(one).map((path) => ({ id: one.id, path })),
    );
    const sizes = new Map<string, { bytes: number; inodes: number }>();
    if (targets.length === 0) return sizes;
    const result = await measurePaths({
      root: this.#options.dataRoot,
      paths: targets.map(({ path }) => path),
      skipped: [],
      durationMsMax: measurementMsMax,
    });
    for (const [index, { id }] of targets.entries()) {
      const { bytes = 0, inodes = 0 } = sizes.get(id) ?? {};
      sizes.set(id, {
        bytes: bytes + (result.bytes[index] ?? 0),
        inodes: inodes + (result.inodes[index] ?? 0),
      });
    }
    this.#hasFailed = false;
    return sizes;
  }

  async #readSupplies(): Promise<Supplies> {
    const { bsize, blocks, bavail, files, ffree } = await pollFileSystem(this.#options.dataRoot);
    const sizeBytes = bsize * blocks;
    // A file system without a fixed number of inodes reports none.
    const bytesEach = files > 0 ? sizeBytes / files : 0;
    return [
      { sizeBytes, availableBytes: bsize * bavail },
      { sizeBytes, availableBytes: files > 0 ? ffree * bytesEach : sizeBytes, bytesEach },
    ];
  }

  #repeat(job: CoalescedJob, periodMs: number, isWanted: () => boolean): void {
    this.#cancelTimers.delete(job);
    if (this.#stop.signal.aborted || !isWanted()) return;
    const run = () => void job.run().then(() => this.#repeat(job, periodMs, isWanted));
    this.#cancelTimers.set(job, wakeAligned(this.#clock, periodMs, run));
  }

  async #guard(work: Promise<unknown>): Promise<void> {
    await work.catch((error: unknown) => {
      if (this.#hasFailed) return;
      this.#hasFailed = true;
      this.#options.log.warn({ error: errorMessage(error) }, "checking the writable layers failed");
    });
  }
}

function isFull({ sizeBytes, availableBytes }: DiskSpace): boolean {
  return availableBytes < diskThresholds(sizeBytes).fullBelow;
}

function getLayerPath({ id }: Container): string {
  return `containers/${id}/rootfs/upper`;
}

/** Each task gets new anonymous volumes, so they would fill the next node like its layer. */
function listOwnPaths(container: Container): readonly string[] {
  const volumes = container.mounts.filter(({ isAnonymous }) => isAnonymous);
  return [getLayerPath(container), ...volumes.map(({ source }) => `volumes/${source}`)];
}
