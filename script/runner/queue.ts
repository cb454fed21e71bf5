/** One queue for all kinds of work, in which jobs that wait overlap with jobs that compute. */

/** A job keeps a CPU busy, mostly waits for real nodes, or needs the whole machine. */
export type Load = "computing" | "waiting" | "exclusive";

export interface Job {
  readonly name: string;
  readonly load: Load;
  /** The expected duration. */
  readonly seconds: number;
  /** The name of the job that must have ended first. */
  readonly after?: string;
}

/**
 * A waiting job needs about half a CPU, in bursts. With more than three of them on two CPUs, their
 * daemons take several times as long to start, and the tests miss their deadlines.
 */
function fits(jobs: readonly Job[], cpus: number): boolean {
  const count = (load: Load) => jobs.filter((job) => job.load === load).length;
  if (count("exclusive") > 0) return jobs.length === 1;
  const [computing, waiting] = [count("computing"), count("waiting")];
  return computing <= cpus && 2 * waiting <= 3 * cpus && 2 * computing + waiting <= 3 * cpus;
}

/** Returns the job to start now: of those that fit, the one that begins the longest chain. */
export function pickJob<T extends Job>(
  pending: readonly T[],
  running: readonly T[],
  cpus: number,
): T | undefined {
  const unfinished = new Set([...pending, ...running].map(({ name }) => name));
  const chainSeconds = ({ name, seconds }: Job): number =>
    seconds + Math.max(0, ...pending.filter(({ after }) => after === name).map(chainSeconds));
  return pending
    .filter((job) => !unfinished.has(job.after ?? "") && fits([...running, job], cpus))
    .toSorted((a, b) => chainSeconds(b) - chainSeconds(a))[0];
}

/** Runs each job once. After `signal` aborts, it only waits for those that have started. */
export async function runQueue<T extends Job>(
  jobs: readonly T[],
  run: (job: T) => Promise<void>,
  { cpus, signal }: { readonly cpus: number; readonly signal: AbortSignal },
): Promise<void> {
  const pending = new Set(jobs);
  const running = new Map<T, Promise<unknown>>();
  for (;;) {
    const job = signal.aborted ? undefined : pickJob([...pending], [...running.keys()], cpus);
    if (job !== undefined) {
      pending.delete(job);
      running.set(
        job,
        run(job).then(() => running.delete(job)),
      );
    } else if (running.size > 0) {
      await Promise.race(running.values());
    } else {
      return;
    }
  }
}
