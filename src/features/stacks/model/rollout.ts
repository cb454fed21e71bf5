/** The progress of an atomic deployment. It is stored in the revision, so a new leader continues it. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { ServiceSpec } from "../../../model/service.ts";

export type RolloutPhase =
  /** The manager that received the request is still writing the services. */
  | "writing"
  | "images"
  | "backup"
  /** Release steps run, and the jobs that other services wait for. */
  | "steps"
  | "update"
  | "succeeded"
  /** The deployment has failed, and the leader is about to add the revision that undoes it. */
  | "failing"
  | "failed"
  /** Another deployment or a rollback has begun before this one ended. */
  | "superseded"
  /** The revision undoes a failed deployment, and the leader writes its services. */
  | "restoring";

export interface Rollout {
  readonly phase: RolloutPhase;
  readonly phaseStartedAt: InstantMs;
  /** The user whose rights limit what the leader writes, or null for an admin. */
  readonly userName: string | null;
  /** The names of the services that the revision defines. */
  readonly defined: readonly string[];
  /** Those of them that the deployment changes, and that can therefore fail it. */
  readonly watched: readonly string[];
  /** The IDs of the services that are removed when all else has succeeded. */
  readonly removals: readonly string[];
  /** The services that give their data to others. In a restoration, those that it creates again. */
  readonly handovers?: readonly Handover[];
  readonly backups: readonly RolloutBackup[];
  readonly failure?: RolloutFailure;
  /** Why the leader could not return the stack to the last good revision. */
  readonly restoreError?: string;
}

export interface Handover {
  readonly name: string;
  /** The names of the services that start only when this one has stopped writing. */
  readonly successors: readonly string[];
  /** The archived spec of a service that is removed, with which a failure brings it back. */
  readonly spec: ServiceSpec | null;
}

export interface RolloutBackup {
  readonly volume: string;
  /** Null until the backup has been requested. */
  readonly jobId: string | null;
  readonly snapshotId: string | null;
}

export interface RolloutFailure {
  /** The cause, which viewers may read. */
  readonly message: string;
  /** An error from a node, which may contain a command. */
  readonly error?: string | undefined;
  /** The volumes whose first start had not finished. */
  readonly newVolumes?: readonly string[];
  /** The task whose output may explain the failure. */
  readonly task?: { readonly id: string; readonly serviceName: string } | undefined;
}

const endedPhases: readonly RolloutPhase[] = ["succeeded", "failed", "superseded"];

/** Returns whether the leader still has work with a deployment in this phase. */
export function isActivePhase(phase: RolloutPhase | undefined): boolean {
  return phase !== undefined && !endedPhases.includes(phase);
}

/** @limit Stacks and revisions: Pause between two writes of an atomic deployment, in milliseconds. It is then undone. */
export const writingPauseMsMax = 60_000;
/** @limit Stacks and revisions: Backups before an atomic deployment, in milliseconds. It then fails. */
export const backupPhaseMsMax: number = 12 * 60 * 60_000;
/** How long the new tasks must work before a deployment has succeeded. The Docker CLI waits as long. */
export const stableMsMin = 5_000;
