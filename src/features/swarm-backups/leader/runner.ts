/** Runs the swarm's backups on the leader, for one term. The row says what is due, so a new leader continues. */
import { after, type InstantMs } from "../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import type { ActionGroup, Proposer, View } from "../../../store/types.ts";
import { decideNextStep, finishJob, type JobOutcome } from "../control/schedule.ts";
import { jobMsMax, scheduleCheckMs } from "../model/limits.ts";
import type { SwarmBackupJob } from "../model/state.ts";
import { type BackupContext, backUpSwarm } from "./back-up.ts";

const writeRetryMs = 1_000;

export interface RunnerOptions extends BackupContext {
  /** Its proposals must be bound to the term. */
  readonly proposer: Proposer;
  readonly random: Random;
  readonly log: Log;
  readonly signal: AbortSignal;
}

/** Resolves when the signal is aborted. */
export async function runSwarmBackups(options: RunnerOptions): Promise<void> {
  const { store, clock, random, signal } = options;
  while (!signal.aborted) {
    const step = decideNextStep(store.view(), clock.now(), random);
    if (step.kind === "write") await write(step.group, options);
    else if (step.kind === "run") await runJob(step.job, options);
    else {
      const limit = after(clock.now(), scheduleCheckMs);
      const until = step.until && (Math.min(step.until, limit) as InstantMs);
      await waitFor(["clusters", "secrets", "swarmBackups"], until, options);
    }
  }
}

async function runJob(job: SwarmBackupJob, options: RunnerOptions): Promise<void> {
  const { store, clock, log } = options;
  const [timeout, change] = [new AbortController(), new AbortController()];
  const signal = AbortSignal.any([options.signal, timeout.signal, change.signal]);
  const cancelTimer = clock.wakeAt(after(clock.now(), jobMsMax), () =>
    timeout.abort(failure("unavailable", "it did not finish within 24 hours")),
  );
  // After a change of the setting, the job starts again with the new one.
  const unwatch = store.watch(({ changes }) => {
    if (!changes.some(({ table }) => table === "clusters" || table === "secrets")) return;
    if (decideNextStep(store.view(), clock.now(), options.random).kind !== "run") change.abort();
  });
  let outcome: JobOutcome;
  try {
    // No job of a volume starts meanwhile, and restic's locks would make each of the two fail.
    while (isRepositoryBusy(store.view(), job.secretId)) {
      await waitFor(["volumes"], null, { ...options, signal });
      signal.throwIfAborted();
    }
    outcome = await backUpSwarm(options, job.id, signal);
  } catch (error) {
    if (!(error instanceof ShoalError) && !signal.aborted)
      log.error({ error }, "backing up the swarm failed");
    outcome = { reason: errorMessage(signal.aborted ? signal.reason : error) };
  } finally {
    cancelTimer();
    unwatch();
  }
  if (options.signal.aborted || change.signal.aborted) return;
  if ("reason" in outcome) log.warn({ error: outcome.reason }, "the backup of the swarm failed");
  else log.info({ snapshot: outcome.last.snapshotId }, "backed up the swarm");
  while (!options.signal.aborted) {
    const group = finishJob(store.view(), job.id, outcome, clock.now());
    if (group.length === 0 || (await write(group, options))) return;
  }
}

function isRepositoryBusy(view: View, secretId: string): boolean {
  for (const { backup } of view.table("volumes").all()) {
    if (backup?.job?.secretId === secretId && backup.job.kind !== "verification") return true;
  }
  return false;
}

/** Returns false, after a pause, if the write has not been applied. */
async function write(group: ActionGroup, options: RunnerOptions): Promise<boolean> {
  try {
    if ((await options.proposer.propose([group])).results[0]?.ok === true) return true;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
  }
  await waitFor([], after(options.clock.now(), writeRetryMs), options);
  return false;
}

function waitFor(
  tables: readonly string[],
  until: InstantMs | null,
  { store, clock, signal }: RunnerOptions,
): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      cancelTimer?.();
      unwatch();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const cancelTimer = until === null ? null : clock.wakeAt(until, end);
    const unwatch = store.watch(({ changes }) => {
      if (changes.some(({ table }) => tables.includes(table))) end();
    });
    signal.addEventListener("abort", end);
  });
}
