/** A service: what its user wants to run, and how far its update has come. */
import type { InstantMs } from "../lib/clock.ts";
import type { PublishedPort } from "./port.ts";
import { scheduleLabel } from "./schedule.ts";
import type { Labels, Stored } from "./stored.ts";
import type { DataLocation, TaskSpec } from "./task.ts";

export type ServiceMode =
  | { readonly kind: "replicated"; readonly replicas: number }
  | { readonly kind: "global" }
  /** A job: each of its slots is run until it completes once. */
  | {
      readonly kind: "replicated-job";
      /** Slots that may run at a time. */
      readonly maxConcurrent: number;
      readonly totalCompletions: number;
    }
  /** A job that completes once on each node. */
  | { readonly kind: "global-job" };

export interface UpdateConfig {
  /** Slots at a time; 0 is all. */
  readonly parallelism: number;
  readonly delayNs: number;
  readonly failureAction: "pause" | "continue" | "rollback";
  readonly monitorNs: number;
  readonly maxFailureRatio: number;
  readonly order: "stop-first" | "start-first";
}
export interface ServiceSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly mode: ServiceMode;
  readonly task: TaskSpec;
  /** The client named the networks beside the task, as API 1.24 did, and looks for them there. */
  readonly hasLegacyNetworks?: true;
  /** Null: docker's defaults (model/defaults.ts). */
  readonly update: UpdateConfig | null;
  readonly rollback: UpdateConfig | null;
  readonly endpointMode: "vip" | "dnsrr" | null;
  /** As asked for; Service.endpoint has the numbers that were chosen. */
  readonly ports: readonly PublishedPort[];
}
/** The endpoint that the managers gave a service so that clients reach it. */
export interface Endpoint {
  /** Those of the spec, in its order, each with a number where mode is ingress. */
  readonly ports: readonly PublishedPort[];
  /** One for each network of its tasks, also for ingress; none with dnsrr. */
  readonly virtualAddresses: readonly VirtualAddress[];
}
export interface VirtualAddress {
  readonly networkId: string;
  /** Dotted IPv4, without prefix length. */
  readonly address: string;
  readonly prefixLength: number;
}
export type UpdateState =
  | "updating"
  | "paused"
  | "completed"
  | "rollback_started"
  | "rollback_paused"
  | "rollback_completed";
export interface UpdateStatus {
  readonly state: UpdateState;
  readonly startedAt: InstantMs;
  /** Raft index at which the update began. Absent if an earlier release began it. */
  readonly startedVersion?: number;
  readonly completedAt: InstantMs | null;
  readonly message: string;
}

/** The present run of a job. */
export interface JobStatus {
  /** Counts its runs from 0. Tasks carry the iteration that they belong to. */
  readonly iteration: number;
  /** Null: it has a schedule, and waits for its first time. */
  readonly startedAt: InstantMs | null;
  /** Of a job with a schedule: when that was written. Times before it do not count. */
  readonly scheduledAt?: InstantMs;
}

/** True for a service whose tasks are to complete, and not to run on. */
export function isJob({ mode }: Pick<ServiceSpec, "mode">): boolean {
  return mode.kind === "replicated-job" || mode.kind === "global-job";
}

/**
 * The present run of a job once `spec` is written over `before`; empty for a spec of no job. Every write begins a run, as in
 * docker, unless the job has a schedule: then only `--force` does, and a run under way goes on.
 */
export function nextRun(
  spec: ServiceSpec,
  before: Pick<Service, "spec" | "job"> | null,
  now: InstantMs,
): { readonly job?: JobStatus } {
  if (!isJob(spec)) return {};
  const last = before?.job ?? null;
  const begun = { iteration: last === null ? 0 : last.iteration + 1, startedAt: now };
  if (spec.labels[scheduleLabel] === undefined) return { job: begun };
  const isForced = before !== null && spec.task.forceUpdate > before.spec.task.forceUpdate;
  const run = isForced ? begun : (last ?? { iteration: 0, startedAt: null });
  return { job: { ...run, scheduledAt: now } };
}

/** Spec version of a service whose spec changes with this write: apply replaces it by the entry's index, which the writer cannot know. */
export const specVersionOfThisWrite = -1;

export interface Service extends Stored {
  readonly spec: ServiceSpec;
  /** Version of the write that last changed `spec`; tasks carry the one they were made from. A writer that changes `spec` puts specVersionOfThisWrite. */
  readonly specVersion: number;
  readonly previousSpec: ServiceSpec | null;
  /** Only leaders of earlier releases read it, when they roll back. */
  readonly previousSpecVersion: number | null;
  readonly updateStatus: UpdateStatus | null;
  /** Absent: the service is no job. */
  readonly job?: JobStatus;
  /** Null until the allocator has looked at it. */
  readonly endpoint: Endpoint | null;
  /** When a secret or config that it uses got new content and `spec` followed; null or absent: its user wrote `spec` since. */
  readonly renewedAt?: InstantMs | null;
  /** By slot, the node that it stays on (label shoal.sticky). Absent: none. */
  readonly homes?: Readonly<Record<string, string>>;
  /** By slot, where its data was when its tasks were last removed by scaling or by a job's next run. */
  readonly dataLocations?: Readonly<Record<string, DataLocation>>;
  /** A user asked for its tasks to be moved to where there is room, and some are still to move. Absent: false. */
  readonly isRebalancing?: boolean;
}
