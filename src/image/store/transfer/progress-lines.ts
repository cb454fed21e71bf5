/** Progress of work that runs side by side as one sequence of lines, no faster than a reader wants it. */

import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { PullProgress } from "../../format/registry.ts";

/** Shortest time between two lines of one layer that only count on. */
const lineEveryMs = 100;

export class ProgressLines {
  readonly #clock: Clock;
  #waiting: PullProgress[] = [];
  readonly #last = new Map<string, { readonly status: string; readonly at: number }>();
  #wake = () => {};
  #end: { readonly error: unknown } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  push(line: PullProgress): void {
    const last = this.#last.get(line.id);
    const now = this.#clock.now();
    const counts = last?.status === line.status && line.current !== null;
    if (counts && now - last.at < lineEveryMs && line.current !== line.total) return;
    this.#last.set(line.id, { status: line.status, at: now });
    // A reader that is slow gets the newest count only.
    if (counts) {
      this.#waiting = this.#waiting.filter(
        (each) => each.id !== line.id || each.status !== line.status,
      );
    }
    this.#waiting.push(line);
    this.#wake();
  }

  /** The lines of jobs that `stop` ends. The first failure stops the others, and so does a reader that leaves; no job goes on afterwards. */
  async *untilAll(
    jobs: readonly Promise<void>[],
    stop: AbortController,
    what: "pull" | "push",
  ): AsyncGenerator<PullProgress> {
    const settled = Promise.all(jobs.map((job) => job.catch((error) => stop.abort(error))));
    try {
      yield* this.until(settled.then(() => stop.signal.throwIfAborted()));
    } finally {
      stop.abort(failure("unavailable", `the ${what} was cancelled`));
      await settled;
    }
  }

  /** The lines until `work` ends; its failure is thrown after them. */
  async *until(work: Promise<unknown>): AsyncGenerator<PullProgress> {
    const ended = (error: unknown) => {
      this.#end = { error };
      this.#wake();
    };
    work.then(() => ended(null), ended);
    for (;;) {
      const next = this.#waiting.shift();
      if (next !== undefined) yield next;
      else if (this.#end !== null) break;
      else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
    if (this.#end.error !== null) throw this.#end.error;
  }
}
