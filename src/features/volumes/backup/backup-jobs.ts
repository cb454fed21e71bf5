/** Runs the backup jobs that the leader assigns to this node, and reports their state. */
import type { VolumeFreeze, VolumeFreezer } from "../../../engine/volumes/freeze.ts";
import { present } from "../../../lib/assert.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { AssignedBackup, BackupOutcome, BackupReport } from "../../../wire/backups.ts";
import { parseBackupRepository } from "../model/backup-repository.ts";
import type { BackupProgress } from "../model/backup-snapshot.ts";
import type { BackupStore, OnActivity } from "./backup-store.ts";

/** The maximum time for which a backup pauses containers. */
const pauseMsMax = 30_000;
/** The minimum time between two progress reports, each of which is a write to the Raft log. */
const progressIntervalMs = 2_000;
/** How often a job without measurable progress reports that it is working. */
const aliveIntervalMs = 60_000;

/** The parts of a node that a backup job uses. */
export interface BackupHost {
  readonly store: BackupStore;
  readonly freezer: Pick<VolumeFreezer, "freeze">;
  /** Returns the directory of the volume's copy. Throws if the node does not have that copy. */
  readonly findDirectory: (holder: BackupHolder) => Promise<string>;
  /** Returns the names of the running containers that can write to the volume. */
  readonly listWriters: (volumeName: string) => Promise<readonly string[]>;
}

export interface BackupJobsOptions extends BackupHost {
  readonly report: (volumeId: string, report: BackupReport) => void;
  readonly clock: Clock;
  readonly log: Log;
}

export interface BackupHolder {
  readonly volumeId: string;
  readonly name: string;
  readonly copyId: string;
  readonly backup?: AssignedBackup | undefined;
}

export class BackupJobs {
  readonly #options: BackupJobsOptions;
  /** The assigned jobs by ID. A finished job stays until the leader has stored its result. */
  readonly #jobs = new Map<string, RunningJob>();
  /** Resolves when the canceled jobs have released their locks and pauses. */
  #canceled: Promise<unknown> = Promise.resolve();

  constructor(options: BackupJobsOptions) {
    this.#options = options;
  }

  /** Starts the new jobs, and cancels those that are no longer assigned. */
  apply(holders: readonly BackupHolder[]): void {
    const assignedIds = new Set(holders.map(({ backup }) => backup?.id));
    for (const [id, job] of this.#jobs) {
      if (assignedIds.has(id)) continue;
      this.#jobs.delete(id);
      this.#canceled = Promise.all([this.#canceled, job.cancel()]).then(() => {});
    }
    for (const holder of holders) {
      const { backup } = holder;
      if (backup === undefined) continue;
      const job =
        this.#jobs.get(backup.id) ?? new RunningJob(this.#options, holder, backup, this.#canceled);
      this.#jobs.set(backup.id, job);
      job.update(backup);
    }
  }

  /** Repeats the reports, because a new leader may not have received them. */
  sessionStarted(): void {
    for (const job of this.#jobs.values()) job.repeatReport();
  }

  async stop(): Promise<void> {
    this.apply([]);
    await this.#canceled;
  }
}

class RunningJob {
  readonly #options: BackupJobsOptions;
  readonly #holder: BackupHolder;
  readonly #abort = new AbortController();
  readonly #finished: Promise<void>;
  #report: BackupReport;
  #nextProgressAt = 0 as InstantMs;
  #nextAliveAt = 0 as InstantMs;
  #onTasksStopped: () => void = () => {};

  constructor(
    options: BackupJobsOptions,
    holder: BackupHolder,
    job: AssignedBackup,
    earlierJobs: Promise<unknown>,
  ) {
    this.#options = options;
    this.#holder = holder;
    const progress = { bytesDone: 0, bytesTotal: 0 };
    this.#report = { kind: "backup", jobId: job.id, phase: "running", progress, result: null };
    this.#finished = earlierJobs
      .then(() => this.#run(job))
      .catch((error: unknown) => ({ error: errorMessage(error), snapshot: null, warning: null }))
      .then((result) => {
        const fields = { volume: holder.name, job: job.kind, error: result.error };
        if (result.error !== null) options.log.warn(fields, "a backup job failed");
        this.#send({ result });
      });
  }

  update({ phase }: AssignedBackup): void {
    if (phase === "stopped") this.#onTasksStopped();
  }

  repeatReport(): void {
    this.#send({});
  }

  cancel(): Promise<void> {
    this.#abort.abort(failure("conflict", "the job was canceled"));
    this.#onTasksStopped();
    return this.#finished;
  }

  async #run(job: AssignedBackup): Promise<BackupOutcome> {
    const { store, freezer, findDirectory } = this.#options;
    const { signal } = this.#abort;
    const { name } = this.#holder;
    if (job.isStarted)
      throw failure("unavailable", "the daemon restarted while the job was running");
    this.repeatReport();
    const repository = parseBackupRepository(job.secret.name, job.secret.data);
    const onProgress = (progress: BackupProgress) => this.#noteProgress(progress);
    const onActivity: OnActivity = (state) => this.#noteActivity(state === "locked");
    const common = { repository, volumeName: name, onProgress, onActivity };
    if (job.kind === "maintenance") {
      const warning = await store.maintain({ ...common, part: job.part ?? null }, signal);
      // A leader of an earlier release sends no part, and would ignore the warning.
      return { error: job.part === undefined ? warning : null, snapshot: null, warning };
    }
    if (job.kind === "verification") {
      const snapshot = present(job.snapshot, "the snapshot of a verification");
      return {
        error: null,
        snapshot,
        warning: await store.verify({ ...common, snapshot }, signal),
      };
    }
    const quiesce = {
      pause: () => freezer.freeze(name, pauseMsMax),
      stop: () => this.#stopTasks(),
      live: null,
    }[job.mode];
    const { swarmId, owner = swarmId, mode, retention, keptIds, createsRepository } = job;
    const request = { ...common, owner, mode, retention, keptIds, createsRepository };
    const directory = await findDirectory(this.#holder);
    const result = await store.backup({ ...request, directory, quiesce }, signal);
    return { error: null, ...result };
  }

  /** Requests that the leader stops the volume's tasks. The volume is sealed until the release. */
  async #stopTasks(): Promise<VolumeFreeze> {
    const { signal } = this.#abort;
    signal.throwIfAborted();
    await new Promise<void>((resolve) => {
      this.#onTasksStopped = resolve;
      this.#send({ phase: "stopping" });
    });
    signal.throwIfAborted();
    const findWriter = async () => {
      const [writer] = await this.#options.listWriters(this.#holder.name);
      return writer && `container ${writer} uses the volume and is not a task that Shoal can stop`;
    };
    const problem = await findWriter();
    if (problem !== undefined) throw failure("conflict", problem);
    return {
      signal,
      release: async () => {
        const reason = await findWriter();
        this.#send({ phase: "resumed" });
        return reason === undefined ? { held: true } : { held: false, reason };
      },
    };
  }

  #noteProgress(progress: BackupProgress): void {
    const now = monotonic(this.#options.clock).now();
    if (now < this.#nextProgressAt) return;
    this.#nextProgressAt = after(now, progressIntervalMs);
    const { bytesDone, bytesTotal } = this.#report.progress;
    // restic repeats its status while it hangs, which must not count as a sign of life.
    if (progress.bytesDone === bytesDone && progress.bytesTotal === bytesTotal) return;
    this.#send({ progress, isLocked: false });
  }

  #noteActivity(isLocked: boolean): void {
    const now = monotonic(this.#options.clock).now();
    if (now < this.#nextAliveAt && isLocked === (this.#report.isLocked ?? false)) return;
    this.#nextAliveAt = after(now, aliveIntervalMs);
    this.#send({ isLocked });
  }

  #send(changes: Partial<BackupReport>): void {
    this.#report = { ...this.#report, ...changes };
    if (!this.#abort.signal.aborted) this.#options.report(this.#holder.volumeId, this.#report);
  }
}
