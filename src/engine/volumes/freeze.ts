/**
 * Freezes the containers that can write to a volume, so that a copy of it equals the state after a
 * power failure. A container's monitor suspends its health checks meanwhile, and resumes it at
 * the deadline even if the daemon has died.
 */
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import type { Container } from "../../model/container.ts";
import { isNativeError, type NativeCore, NativeError } from "../../wire/native-core.ts";
import type { ContainerDeadlines } from "../containers/deadlines.ts";
import type { ContainerTable, Entry } from "../containers/table.ts";
import type { EventLog } from "../event-log.ts";
import { retryOnCoreCrash } from "../retrying-core.ts";

/** The monitor's deadline is later than the daemon's, so that it applies only if the daemon fails. */
const monitorDelayMs = 250;

export type FreezeResult =
  { readonly held: true } | { readonly held: false; readonly reason: string };

export interface VolumeFreeze {
  /** Aborts when the freeze ends early. The containers are then resumed without a `release`. */
  readonly signal: AbortSignal;
  /**
   * Resumes the containers, and reports whether no container could write to the volume since the
   * freeze began. It never rejects, and further calls return the same result.
   */
  release(): Promise<FreezeResult>;
}

export interface VolumeFreezerOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly deadlines: Pick<ContainerDeadlines, "pauseFor">;
  readonly events: EventLog;
  readonly clock: Clock;
  readonly log: Log;
}

export class VolumeFreezer {
  readonly #options: VolumeFreezerOptions;
  /** One freeze runs at a time, because a container can mount several volumes. */
  readonly #queue = new SerialQueue();

  constructor(options: VolumeFreezerOptions) {
    this.#options = options;
  }

  /**
   * Waits for earlier freezes to end, and then pauses the volume's writers for at most
   * `durationMsMax`. If one of them cannot be paused, resumes the others and rejects.
   */
  freeze(volumeName: string, durationMsMax: number): Promise<VolumeFreeze> {
    return new Promise((resolve, reject) => {
      this.#queue
        .run(async () => {
          const freeze = new ActiveFreeze(this.#options, volumeName, durationMsMax);
          await freeze.begin();
          resolve(freeze);
          await freeze.ended;
        })
        .catch(reject);
    });
  }
}

class ActiveFreeze implements VolumeFreeze {
  /** Resolves when the containers have been resumed. */
  readonly ended: Promise<FreezeResult>;
  readonly #options: VolumeFreezerOptions;
  readonly #volumeName: string;
  readonly #durationMsMax: number;
  readonly #broken = new AbortController();
  readonly #released = new AbortController();
  /** The containers that this freeze has paused and that have not been resumed since. */
  readonly #paused = new Set<Entry>();
  /** The containers that were already paused. They stay paused. */
  readonly #alreadyPaused = new Set<Entry>();
  #pausing: Promise<unknown> = Promise.resolve();

  constructor(options: VolumeFreezerOptions, volumeName: string, durationMsMax: number) {
    this.#options = options;
    this.#volumeName = volumeName;
    this.#durationMsMax = durationMsMax;
    this.ended = new Promise((resolve) => this.#onRelease(() => resolve(this.#resumeAll())));
  }

  get signal(): AbortSignal {
    return this.#broken.signal;
  }

  release(): Promise<FreezeResult> {
    this.#released.abort();
    return this.ended;
  }

  async begin(): Promise<void> {
    const clock = monotonic(this.#options.clock);
    const limit = formatGoDuration(this.#durationMsMax * 1e6);
    this.#onRelease(
      clock.wakeAt(after(clock.now(), this.#durationMsMax), () =>
        this.#break(`the pause reached its limit of ${limit}`),
      ),
    );
    void this.#watchNewMounts();
    const writers = this.#options.table
      .entries()
      .filter(({ container }) => canWrite(container, this.#volumeName));
    const pauses = Promise.allSettled(writers.map((entry) => this.#pauseAndWatch(entry)));
    this.#pausing = pauses;
    const rejected = (await pauses).find((result) => result.status === "rejected");
    if (rejected === undefined) return;
    await this.release();
    throw failure(
      "unavailable",
      `pausing the containers of volume ${this.#volumeName}: ${errorMessage(rejected.reason)}`,
      rejected.reason,
    );
  }

  async #pauseAndWatch(entry: Entry): Promise<void> {
    const { id, name } = entry.container;
    if (isExecuting(entry.container)) {
      try {
        await this.#options.deadlines.pauseFor(id, this.#durationMsMax + monitorDelayMs);
        this.#paused.add(entry);
      } catch (error) {
        // The pause may have taken effect although its response was lost.
        if (!(error instanceof NativeError)) this.#paused.add(entry);
        // The error does not matter if the container has exited or was paused in the meantime.
        if (isExecuting(entry.container)) throw error;
      }
    }
    if (entry.container.paused && !this.#paused.has(entry)) this.#alreadyPaused.add(entry);
    const wasRunning = entry.container.state === "running";
    const watcher = () => {
      if (entry.container.paused || (!wasRunning && entry.container.state !== "running")) return;
      this.#paused.delete(entry);
      this.#break(`container ${name} was ${wasRunning ? "resumed or stopped" : "started"}`);
    };
    entry.watchers.add(watcher);
    this.#onRelease(() => entry.watchers.delete(watcher));
  }

  /** Ends the freeze when a container that was created after it began mounts the volume. */
  async #watchNewMounts(): Promise<void> {
    const query = { sinceNs: null, untilNs: null, signal: this.#released.signal };
    for await (const { type, action, actorId, attributes } of this.#options.events.read(query)) {
      const isMount = type === "volume" && action === "mount" && actorId === this.#volumeName;
      if (isMount && attributes["read/write"] === "true") {
        this.#break("another container mounted the volume");
      }
    }
  }

  #break(reason: string): void {
    if (this.#released.signal.aborted) return;
    this.#broken.abort(failure("conflict", reason));
    this.#released.abort();
  }

  #onRelease(callback: () => void): void {
    const { signal } = this.#released;
    if (signal.aborted) callback();
    else signal.addEventListener("abort", callback, { once: true });
  }

  async #resumeAll(): Promise<FreezeResult> {
    await this.#pausing;
    const problems = await Promise.all([
      ...[...this.#alreadyPaused].map((entry) => this.#checkStillPaused(entry)),
      ...[...this.#paused].map((entry) => this.#resume(entry)),
    ]);
    const reason = this.signal.aborted
      ? errorMessage(this.signal.reason)
      : problems.find((problem) => problem !== null);
    return reason === undefined ? { held: true } : { held: false, reason };
  }

  /** Queries the core, because a signal resumes a container without a change in the table. */
  async #checkStillPaused({ container }: Entry): Promise<string | null> {
    const state = await this.#options.native
      .call("state", { containerId: container.id })
      .catch(() => null);
    return state?.status === "paused" ? null : `container ${container.name} was resumed or stopped`;
  }

  /** Resumes a container. Returns null if it was still paused, and the problem otherwise. */
  async #resume(entry: Entry): Promise<string | null> {
    const { native, table, clock, log } = this.#options;
    const { id, name } = entry.container;
    let problem: string | null = null;
    try {
      await retryOnCoreCrash(native, clock, () => native.call("resume", { containerId: id }));
    } catch (error) {
      if (!isNativeError(error, "conflict") && !isNativeError(error, "not-found")) {
        log.error({ id, error: errorMessage(error) }, "failed to resume a paused container");
        return `container ${name} could not be resumed: ${errorMessage(error)}`;
      }
      problem = `container ${name} was resumed or stopped`;
    }
    if (entry.container.paused) {
      table.change(entry, { paused: false });
      table.publish(id, "unpause", {});
    }
    return problem;
  }
}

/** Returns true if the container mounts the volume with write access. */
export function canWrite({ mounts }: Container, volumeName: string): boolean {
  return mounts.some(
    ({ kind, source, readOnly }) => kind === "volume" && source === volumeName && !readOnly,
  );
}

function isExecuting({ state, paused }: Container): boolean {
  return state === "running" && !paused;
}
