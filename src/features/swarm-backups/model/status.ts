/** The backups and the restore of the swarm, as the API returns them. */
import type { HealthState } from "../../../model/service-health.ts";
import type { RestorePlan } from "./plan.ts";

export const swarmBackupsApiPath = "/shoal/v1/swarm/backups";
export const swarmRestoreApiPath = "/shoal/v1/swarm/restores";

/** Times are in RFC 3339 format. */
export interface SwarmBackupStatusJson {
  /** Empty while backups are off. */
  readonly Secret: string;
  readonly Schedule: string;
  readonly NextAt: string | null;
  /** The IDs of the backups that run or wait. */
  readonly PendingIDs: readonly string[];
  readonly Last: {
    readonly ID: string;
    readonly Snapshot: string;
    readonly At: string;
    readonly Images: number;
    readonly Warning: string;
  } | null;
  readonly Failure: { readonly ID: string; readonly Reason: string } | null;
  /** What the loss of all nodes would lose now. */
  readonly Exposure: readonly ExposureJson[];
  readonly IsDrill: boolean;
}

export interface ExposureJson {
  readonly Subject: string;
  /** The time of its last backup, or null if it has none. */
  readonly Since: string | null;
  readonly Note: string;
}

export interface RestoreStatusJson {
  readonly Plan: RestorePlan;
  readonly Volumes: readonly {
    readonly Name: string;
    readonly State: "restoring" | "restored" | "failed";
    /** The progress, the node, or the reason for the failure. */
    readonly Message: string;
  }[];
  readonly Services: readonly RestoredServiceJson[];
}

export interface RestoredServiceJson {
  readonly Name: string;
  /** A service is `blocked` if only an operator can start it, and `excluded` if a drill does not. */
  readonly Outcome: "up" | "pending" | "blocked" | "excluded";
  /** Set if it is `blocked` because its data lacks release steps, or `excluded` because its stack expires. */
  readonly Reason?: "missing-steps" | "preview";
  readonly State: HealthState;
  readonly Message: string;
}
