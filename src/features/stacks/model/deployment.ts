/** The record of a deployment. design/deployments.md describes its states. */
import type { CauseCode } from "../../../lib/cause-codes.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Stored } from "../../../model/stored.ts";
import type { RevisionSource } from "./revision-source.ts";

/** A row has the ID of the revision that it deploys, with the kind of that revision before it. */
export interface Deployment extends Stored {
  readonly subject: Subject;
  readonly number: number;
  /** The Raft index after which its writes began. */
  readonly startIndex: number;
  /** True if it restores earlier specs, so that the rollback of a member is no failure. */
  readonly isRollback: boolean;
  /** Set for an atomic deployment, and for the rollback with which the leader undoes one. */
  readonly atomic: AtomicPlan | null;
  /** The IDs of the services that a user's rollback, or its replacement, removes when others have taken their routes. */
  readonly lateRemovals?: readonly string[];
  readonly members: readonly Member[];
  /** The phases that it has reached. The last one is current until it has a result. */
  readonly phases: readonly [Phase, ...Phase[]];
  /** What it waits for that only an operator can give. */
  readonly hold: Hold | null;
  /** Until the phase `failing`, the failure may still heal. */
  readonly failure: Failure | null;
  /** It is written once, together with the last change of all fields above. */
  readonly result: Result | null;
  /** Set once the stack's revision has been removed. */
  readonly summary?: RevisionSummary;
}

export type Subject =
  | { readonly kind: "stack"; readonly id: string }
  | { readonly kind: "service"; readonly id: string };

export type PhaseName =
  /** The manager that received the request is still writing the services. */
  | "writing"
  /** The leader writes the services of the revision that undoes a failed deployment. */
  | "restoring"
  | "images"
  | "backup"
  /** Release steps run, and the jobs that other services wait for. */
  | "steps"
  | "update"
  /** The deployment has failed, and the leader determines what is undone. */
  | "failing";

export interface Phase {
  readonly name: PhaseName;
  readonly startedAt: InstantMs;
}

export type Hold = "promotion" | "user" | "failure";

/** A service that the deployment changes, and that can therefore fail it. */
export interface Member {
  readonly name: string;
  /** The service's revision. It is null until the writes have ended, and if the service has none. */
  readonly revisionId: string | null;
  /** It stays null if the deployment ends first. Another one then judges that revision. */
  readonly outcome: FinalOutcome | null;
}

export type RevisionOutcome =
  | "deployed"
  | "updating"
  /** A service has a failure that may still heal, or the leader determines what is undone. */
  | "failing"
  | "paused"
  | "rolled back"
  /** Some services of a stack were rolled back, and others keep their changes. */
  | "partly rolled back"
  /** The next revision began before the update had finished. */
  | "superseded"
  | "incomplete"
  | "failed";

export type FinalOutcome = Exclude<RevisionOutcome, "updating" | "failing">;

export interface Result {
  readonly outcome: FinalOutcome;
  readonly endedAt: InstantMs;
  /** The Raft index of the rows from which it was decided. */
  readonly index: number;
}

export interface Failure {
  /** The cause, which viewers may read. */
  readonly message: string;
  /** Absent if the cause has no code of its own, and in the rows of an earlier release. */
  readonly code?: CauseCode | undefined;
  /** An error from a node, which may contain a command. */
  readonly error?: string | undefined;
  /** The member that has failed. */
  readonly serviceName?: string | undefined;
  /** The task whose output may explain the failure. */
  readonly task?: { readonly id: string; readonly serviceName: string } | undefined;
  /** Set while the failure may still heal, to the time at which it was first seen. */
  readonly since?: InstantMs;
  /** True if it only follows from a user's rollback or abort, so that it causes no alert. */
  readonly isCausedByUser?: true;
  /** The volumes whose first start had not finished. */
  readonly newVolumes?: readonly string[];
}

export interface AtomicPlan {
  /** The user whose rights limit what the leader writes, or null for an admin. */
  readonly userName: string | null;
  /** The names of the services that the revision defines. */
  readonly defined: readonly string[];
  /** The IDs of the services that are removed when all else has succeeded. */
  readonly removals: readonly string[];
  /** The services that give their data to others. In a restoration, those that it creates again. */
  readonly handovers?: readonly Handover[];
  readonly backups: readonly Backup[];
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

export interface Backup {
  readonly volume: string;
  /** Null until the backup has been requested. */
  readonly jobId: string | null;
  readonly snapshotId: string | null;
}

export interface RevisionSummary extends RevisionSource {
  readonly services: readonly { readonly name: string; readonly image: string }[];
}

export function toSubjectKey({ kind, id }: Subject): string {
  return `${kind}/${id}`;
}

export function toDeploymentId(subject: Subject, number: number): string {
  return `${toSubjectKey(subject)}/${number}`;
}

export function getPhase({ phases }: Pick<Deployment, "phases">): Phase {
  return phases.at(-1) ?? phases[0];
}

/** Returns true if the leader undoes the deployment when it fails. */
export function isAtomic({ atomic, isRollback }: Deployment): boolean {
  return atomic !== null && !isRollback;
}

/** Returns the IDs of the services that are removed when all else has succeeded. */
export function listRemovals({
  atomic,
  lateRemovals,
}: Pick<Deployment, "atomic" | "lateRemovals">): readonly string[] {
  return atomic?.removals ?? lateRemovals ?? [];
}

/** Returns true until all services of the revision have been written. */
export function isWriting(deployment: Deployment): boolean {
  return deployment.result === null && ["writing", "restoring"].includes(getPhase(deployment).name);
}

/** Returns the result, or else the word for what the deployment is doing. */
export function getOutcome(deployment: Deployment): RevisionOutcome {
  const { result, hold, failure, atomic } = deployment;
  if (result !== null) return result.outcome;
  if (hold === "failure") return "paused";
  if (failure !== null) return "failing";
  return isWriting(deployment) && atomic === null ? "incomplete" : "updating";
}

/** @limit Stacks and revisions: Pause between two writes of a deployment, in milliseconds. It then ends, and an atomic one is undone. */
export const writingPauseMsMax = 60_000;
/** @limit Stacks and revisions: Backups before an atomic deployment, in milliseconds. It then fails. */
export const backupPhaseMsMax: number = 12 * 60 * 60_000;
/** How long the new tasks must work before a deployment has succeeded. The Docker CLI waits as long. */
export const stableMsMin = 5_000;
/** @limit Stacks and revisions: Summaries of a stack's removed revisions. They last as long as the metrics history. */
export const summariesMax = 500;
/** @limit Stacks and revisions: Services in all summaries of a stack. The oldest summaries are removed. */
export const summarizedServicesMax = 10_000;
