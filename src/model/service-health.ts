/** The verdict on a service, which `service explain`, `shoal top`, the dashboard and the metrics share. */
import type { Meaning } from "../lib/advice.ts";
import type { InstantMs } from "../lib/clock.ts";

export type HealthSeverity = "ok" | "notice" | "problem";

export type HealthState =
  | "healthy"
  /** The service has no replicas, or its tasks have finished and are not restarted. */
  | "stopped"
  /** The service was idle, and its next client wakes it. */
  | "sleeping"
  | "starting"
  | "updating"
  /** An operator or a canary holds the update. */
  | "held"
  /** A task has failed or lost its node, and is being replaced. */
  | "restarting"
  /** A task cannot be placed or started. */
  | "waiting"
  /** A task runs, but fails its readiness check. */
  | "not-ready"
  /** The tasks run, but the network policy refuses their proxy. */
  | "unreachable"
  /** The tasks run, but a route has server errors, nobody can sign in, or the data lacks release steps. */
  | "degraded"
  | "crash-loop"
  /** The restart policy does not replace a failed task. */
  | "given-up"
  | "update-failed"
  /** The states of jobs. */
  | "running"
  /** A run has lasted so long that scheduled runs were skipped. */
  | "overdue"
  | "completed"
  | "scheduled"
  | "failed";

/** The severity of each state. A problem does not go away without an operator. */
export const healthStates: Readonly<Record<HealthState, HealthSeverity>> = {
  healthy: "ok",
  stopped: "ok",
  sleeping: "ok",
  starting: "notice",
  updating: "notice",
  held: "notice",
  restarting: "notice",
  waiting: "problem",
  "not-ready": "problem",
  unreachable: "problem",
  degraded: "problem",
  "crash-loop": "problem",
  "given-up": "problem",
  "update-failed": "problem",
  running: "ok",
  overdue: "notice",
  completed: "ok",
  scheduled: "ok",
  failed: "problem",
};

export interface ServiceHealth {
  readonly state: HealthState;
  /** One phrase, such as "failed 8 times in 2 minutes". It contains no text from a node. */
  readonly summary: string;
  /** The summary without its countdown, if it has one. */
  readonly lastingSummary?: string;
  /** The last error of a task or the reason why one waits, or null. */
  readonly error: string | null;
  /** True if the service waits because the scheduler finds no suitable node for a task. */
  readonly isUnplaceable?: boolean;
  /** True if all tasks are in a crash loop, also if the state names another problem. */
  readonly areAllLooping?: boolean;
  /** The next step for an operator, or null if none is needed. */
  readonly advice: string | null;
  /** What the three texts tell a program. */
  readonly meaning: Meaning;
  /** Set while the managers' disks restrict the swarm's state, in which case the verdict may be outdated. */
  readonly warning?: string;
  /** The last deployment that has changed the service. Only the verdict on a single service has it. */
  readonly deployment?: {
    /** Null if the revision is the service's own. */
    readonly stack: string | null;
    readonly revision: number;
    readonly outcome: string;
    /** The name of the service that has failed it, or null. */
    readonly failedService: string | null;
  };
  readonly running: number;
  /** The number of tasks that should be running now. It is 0 for a job between its runs. */
  readonly wanted: number;
  /** The number of tasks with the current spec that are known to have ended on their own recently. */
  readonly recentFailures: number;
  /** The scheduled runs that were skipped because the current run of a job has not ended. */
  readonly skippedRuns: number;
  /** When a scheduled job runs next, or null if that is not within a month. */
  readonly nextRunAt: InstantMs | null;
}
