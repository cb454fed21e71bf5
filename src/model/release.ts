/** What a new version of a service waits for before it may start or replace a task. */
import type { InstantMs } from "../lib/clock.ts";

export type ReleasePhase =
  /** An atomic deployment has not reached the steps yet. */
  | "queued"
  | "steps"
  /** An atomic deployment waits for the steps of other services. */
  | "prepared"
  /** The version must not start, and no earlier spec could be restored. */
  | "failed";

export interface Release {
  readonly phase: ReleasePhase;
  /** True if the latest revision of the service's stack decides when the version starts. */
  readonly isAtomic: boolean;
  /** The index of the first release step that has not succeeded, or null if none is due. */
  readonly nextStep: number | null;
  /** The task of that step. Once it has been told to start, it is never replaced. */
  readonly task: { readonly id: string; readonly isStarted: boolean } | null;
  /** The step of an earlier version that was running when this one was requested. */
  readonly earlierTaskId: string | null;
  /** The time from which the steps' timeout counts. */
  readonly startedAt: InstantMs;
  /** The Raft index that the request has read, or that of an unfinished one which it has replaced. */
  readonly requestedVersion: number;
  /** The Raft index at which the first step was told to start. */
  readonly beganVersion?: number;
  /** The message of the update in the phase `failed`. */
  readonly failure?: string;
  /** The dependencies for which the version has waited in vain. It continues when they succeed. */
  readonly failedDependencies?: readonly FailedDependency[];
  /** True if a user has written the same spec again since then, as `docker stack deploy` does. */
  readonly isDeployedAgain?: true;
}

/** A service that was rolled back before its release steps, or its run as a job, had succeeded. */
export interface FailedDependency {
  readonly name: string;
  /** The Raft index at which the failure was stored. */
  readonly failedVersion: number;
}

/** The Raft indexes between which other services may have been written to wait for the steps. */
export interface FailedSteps {
  readonly requestedVersion: number;
  readonly endedVersion: number;
}

/** Records that the release steps of a version have succeeded, or that an awaited job has completed. */
export interface PassedSteps {
  /** A hash of the version. Snapshots and copies of volumes list the IDs that their data has. */
  readonly id: string;
  /** When they first succeeded. It is compared only with data that has no such list. */
  readonly at: InstantMs;
  /** The Raft index at which their last run began, or at which the job had completed. */
  readonly index: number;
  /** The run of a job. */
  readonly iteration?: number;
}

export const stepsIdDigits = 12;
/** The number of versions that a service remembers. A stack keeps as many revisions. */
export const passedStepsMax = 10;

/** @limit Stacks and revisions: Release steps of a service without `shoal.job.timeout`, in milliseconds. */
export const defaultStepsTimeoutMs: number = 30 * 60_000;
