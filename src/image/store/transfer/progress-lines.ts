/**
 * Merges the progress of concurrent transfers into one sequence of lines, and limits the rate of
 * updates.
 */

import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { PullProgress } from "../../../specs/image/registry.ts";

/** Minimum interval between byte count updates for one layer. */
const updateIntervalMs = 100;

export class ProgressLines {
  readonly #clock: Clock;
  #queue: PullProgress[] = [];
  readonly #lastUpdates = new Map<string, { readonly status: string; readonly at: number }>();
  #wake = () => {};
  #outcome: { readonly error: unknown } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  push(line: PullProgress): void {
    const last = this.#lastUpdates.get(line.id);
    const now = this.#clock.now();
    const isCountUpdate = last?.status === line.status && line.current !== null;
    if (isCountUpdate && now - last.at < updateIntervalMs && line.current !== line.total) return;
    this.#lastUpdates.set(line.id, { status: line.status, at: now });
    // Replace queued updates, so that a slow reader gets only the latest count.
    if (isCountUpdate) {
      this.#queue = this.#queue.filter(
        (queued) => queued.id !== line.id || queued.status !== line.status,
      );
    }
    this.#queue.push(line);
    this.#wake();
  }

  /**
   * Yields lines until all jobs finish. If a job fails or the caller stops reading, the jobs are
   * aborted through `abortController`. All jobs have settled when the generator ends.
   */
  async *streamUntilAllSettle(
    jobs: readonly Promise<void>[],
    abortController: AbortController,
    operation: "pull" | "push",
  ): AsyncGenerator<PullProgress> {
    const settled = Promise.all(
      jobs.map((job) => job.catch((error) => abortController.abort(error))),
    );
    try {
      yield* this.streamUntilSettled(settled.then(() => abortController.signal.throwIfAborted()));
    } finally {
      abortController.abort(failure("unavailable", `the ${operation} was cancelled`));
      await settled;
    }
  }

  /** Yields lines until `work` settles, then rethrows its error if it failed. */
  async *streamUntilSettled(work: Promise<unknown>): AsyncGenerator<PullProgress> {
    const onSettled = (error: unknown) => {
      this.#outcome = { error };
      this.#wake();
    };
    work.then(() => onSettled(null), onSettled);
    for (;;) {
      const next = this.#queue.shift();
      if (next !== undefined) yield next;
      else if (this.#outcome !== null) break;
      else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
    if (this.#outcome.error !== null) throw this.#outcome.error;
  }
}
