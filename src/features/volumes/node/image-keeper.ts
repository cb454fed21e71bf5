/** Fetches the images that the tasks of a volume would need on this node's standby copy. */
import { after, type Clock } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { StandbyImages, VolumeAssignment, VolumeReport } from "../../../wire/volumes.ts";
import { volumeCheckIntervalMs } from "../model/managed-volume.ts";
import type { ImageHost } from "./volume-host.ts";

/** The delay before the first repetition of a failed fetch. It doubles up to `volumeCheckIntervalMs`. */
const retryMsMin = 10_000;

interface Job {
  readonly images: StandbyImages;
  readonly abort: AbortController;
  /** The result of the last attempt, or undefined during the first one. */
  error?: string | null;
  cancelTimer?: () => void;
}

export class ImageKeeper {
  readonly #host: ImageHost | undefined;
  readonly #clock: Clock;
  readonly #send: (report: VolumeReport) => void;
  /** The jobs by volume ID. */
  readonly #jobs = new Map<string, Job>();

  constructor(host: ImageHost | undefined, clock: Clock, send: (report: VolumeReport) => void) {
    this.#host = host;
    this.#clock = clock;
    this.#send = send;
  }

  /** Returns the references of the images that no prune may remove. */
  list(): readonly string[] {
    return [...this.#jobs.values()].flatMap(({ images }) => images.pulls.map(({ image }) => image));
  }

  assign(assignments: readonly VolumeAssignment[]): void {
    const wanted = new Map<string, StandbyImages>();
    for (const item of assignments) {
      if ((item.role === "standby" || item.role === "keep") && item.images !== undefined) {
        wanted.set(item.volumeId, item.images);
      }
    }
    for (const [volumeId, job] of this.#jobs) {
      if (JSON.stringify(job.images) === JSON.stringify(wanted.get(volumeId))) continue;
      job.abort.abort();
      job.cancelTimer?.();
      this.#jobs.delete(volumeId);
    }
    for (const [volumeId, images] of wanted) {
      if (this.#jobs.has(volumeId)) continue;
      const job = { images, abort: new AbortController() };
      this.#jobs.set(volumeId, job);
      void this.#run(volumeId, job, retryMsMin);
    }
  }

  sessionStarted(): void {
    for (const [volumeId, { error }] of this.#jobs) {
      if (error !== undefined) this.#send({ kind: "images", volumeId, error });
    }
  }

  async #run(volumeId: string, job: Job, retryMs: number): Promise<void> {
    const host = this.#host;
    if (host === undefined) return;
    const { signal } = job.abort;
    let error: string | null = null;
    for (const pull of job.images.pulls) {
      // Only the first attempt asks whether a tag has moved, as the start of a task would.
      if (signal.aborted || (job.error !== undefined && host.has(pull.image))) continue;
      error = (await host.fetch(pull, volumeId, signal).then(() => null, errorMessage)) ?? error;
    }
    if (signal.aborted) return;
    job.error = error;
    this.#send({ kind: "images", volumeId, error });
    const delayMs =
      error === null ? volumeCheckIntervalMs : Math.min(retryMs, volumeCheckIntervalMs);
    job.cancelTimer = this.#clock.wakeAt(after(this.#clock.now(), delayMs), () => {
      void this.#run(volumeId, job, error === null ? retryMsMin : 2 * delayMs);
    });
  }
}
