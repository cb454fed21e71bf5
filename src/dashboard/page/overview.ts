/** The cluster overview that is sent to browsers, with a compact row for each object. */
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import type { RolloutOperation } from "../../model/service.ts";
import type { HealthSeverity, ServiceHealth } from "../../model/service-health.ts";

/** The reason why a manager cannot read the cluster state. */
export interface Outage {
  readonly message: string;
  readonly hasNoLeader: boolean;
  /** The other managers that do not accept connections. */
  readonly silentManagers: readonly { readonly id: string; readonly name: string }[];
}

export interface NodeRow {
  readonly id: string;
  readonly name: string;
  readonly role: "manager" | "worker";
  readonly isLeader: boolean;
  /** Whether the leader can reach this manager. It is always true for workers. */
  readonly isReachable: boolean;
  readonly availability: string;
  readonly state: string;
  readonly stateMessage: string;
  /** A severe condition keeps new tasks away from the node. */
  readonly conditions: readonly {
    readonly kind: string;
    readonly isSevere: boolean;
    readonly text: string;
  }[];
  readonly address: string;
  /** It is empty unless the node is in the mesh. */
  readonly meshAddress: string;
  /** The round trip to the leader. It is null unless the node is distant. */
  readonly roundTripMs: number | null;
  readonly engineVersion: string;
  readonly featureLevel: number | null;
  readonly platform: string;
  readonly nanoCpus: number;
  readonly memoryBytes: number;
  readonly labels: Readonly<Record<string, string>>;
}
/** A node's CPU and memory utilization, each from 0 to 1. */
export interface LoadRow {
  readonly id: string;
  readonly cpu: number;
  readonly memory: number;
}
export interface ServiceRow {
  readonly id: string;
  readonly name: string;
  /** The name of the service's stack, or an empty string if it has none. */
  readonly stack: string;
  readonly mode: string;
  /** The desired number of tasks, or null for a global service. */
  readonly replicas: number | null;
  /** Set if the leader decides the replica count. */
  readonly scaleRange?: readonly [min: number, max: number];
  readonly image: string;
  readonly ports: readonly string[];
  /** The TCP ports that every node publishes through the routing mesh. */
  readonly meshPorts: readonly number[];
  readonly networkIds: readonly string[];
  readonly secrets: readonly string[];
  readonly configs: readonly string[];
  /** The named volumes that the service's tasks mount. */
  readonly volumes: readonly string[];
  /** The operations that the update in progress accepts. */
  readonly rolloutOperations: readonly RolloutOperation[];
  readonly updatedAt: number;
  /** The version of the service's spec. Tasks with an older version have not been replaced yet. */
  readonly specVersion: number;
  /** Whether the service has a previous spec. */
  readonly canRollBack: boolean;
  /** Whether the current spec comes from an update, instead of the creation or a rollback. */
  readonly isUpdated: boolean;
  /** Set while the service has canaries. `comparison` is empty unless they have more errors. */
  readonly canary: {
    readonly stableImage: string;
    readonly requests: number;
    readonly comparison: string;
  } | null;
}
/** The verdict on the service with this ID. */
export interface HealthRow extends ServiceHealth {
  readonly id: string;
  readonly severity: HealthSeverity;
}
export interface TaskRow {
  readonly id: string;
  readonly serviceId: string;
  /** The task's slot number, or its node ID for a global service. */
  readonly place: string;
  readonly nodeId: string | null;
  readonly state: string;
  readonly desired: string;
  /** Why the task is pending or has failed, or an empty string. */
  readonly error: string;
  readonly since: number;
  readonly specVersion: number;
  /** The CPU that the task reserves on its node. */
  readonly nanoCpus: number;
  readonly memoryBytes: number;
}
export interface NetworkRow {
  readonly id: string;
  readonly name: string;
  readonly subnet: string;
  readonly isInternal: boolean;
  readonly isIngress: boolean;
}
export interface FileRow {
  readonly id: string;
  readonly name: string;
  readonly updatedAt: number;
}
/** A volume that the managers track. */
export interface VolumeRow {
  readonly id: string;
  readonly name: string;
  readonly mode: string;
  readonly node: string;
  readonly state: string;
  /** What an operator should know about the volume, or an empty string. */
  readonly notice: string;
  readonly sizeBytes: number | null;
  /** The interval at which the volume's node measures it. */
  readonly sizeIntervalMs: number;
  readonly stack: string;
  readonly services: readonly string[];
  readonly lastBackupAt: number | null;
  /** The name of the secret that describes the repository of the backups. */
  readonly backupSecret: string | null;
  /** Null if the volume is not backed up. */
  readonly backup: { readonly hasFailed: boolean; readonly overdueAt: number | null } | null;
}
/** A stack. Its name serves as its ID. */
export interface StackRow {
  readonly name: string;
  /** The end date of a preview, or null for a permanent stack. */
  readonly expiresAt: string | null;
  readonly latest: RevisionJson | null;
}
/** An HTTP route. Its numbers are formatted as in `shoal http ls`. */
export interface RouteRow {
  /** True if it only waits for what follows a deployment by itself, such as a task or a certificate. */
  readonly isStarting: boolean;
  readonly id: string;
  readonly name: string;
  /** Null for a wildcard, which a browser cannot open. */
  readonly url: string | null;
  /** Empty for Shoal's own routes. */
  readonly serviceId: string;
  readonly stack: string;
  readonly target: string;
  readonly state: "serving" | "degraded" | "waiting";
  readonly reason: string;
  readonly tasks: string;
  readonly certificate: string;
  readonly rate: string;
  readonly errorRate: string;
  readonly latency: string;
  /** Set while canaries answer beside the other tasks. */
  readonly meanMs?: { readonly Canary: number; readonly Stable: number };
}
/** The upgrade that is in progress or has stopped. */
export interface UpgradeRow {
  readonly id: string;
  readonly version: string;
  /** The node that the upgrade has reached, or null before the first one. */
  readonly node: { readonly id: string; readonly name: string } | null;
  readonly isRunning: boolean;
  readonly failure: string | null;
}
export type Rows<Row> = Readonly<Record<string, Row>>;
/** The rows of each kind, keyed by ID. */
export interface Overview {
  readonly nodes: Rows<NodeRow>;
  readonly loads: Rows<LoadRow>;
  readonly services: Rows<ServiceRow>;
  readonly health: Rows<HealthRow>;
  readonly tasks: Rows<TaskRow>;
  readonly networks: Rows<NetworkRow>;
  readonly secrets: Rows<FileRow>;
  readonly configs: Rows<FileRow>;
  readonly volumes: Rows<VolumeRow>;
  readonly routes: Rows<RouteRow>;
  readonly stacks: Rows<StackRow>;
  readonly upgrades: Rows<UpgradeRow>;
}
/** The rows that were added or changed. Null marks a removed row. */
export type OverviewChange = {
  readonly [Kind in keyof Overview]?: Readonly<Record<string, Overview[Kind][string] | null>>;
};
export const overviewKinds: readonly (keyof Overview)[] = [
  "nodes",
  "loads",
  "services",
  "health",
  "tasks",
  "networks",
  "secrets",
  "configs",
  "volumes",
  "routes",
  "stacks",
  "upgrades",
];

/**
 * Applies a change to an overview. Unchanged kinds keep their object identity, so they are not
 * re-rendered. Tasks are updated in place because there can be thousands; use the lists in
 * ClusterState to detect task changes.
 */
export function applyChange(overview: Overview, change: OverviewChange): Overview {
  const next: Record<string, Record<string, unknown>> = { ...overview };
  for (const kind of overviewKinds) {
    const changes = change[kind];
    if (changes === undefined) continue;
    const rows: Record<string, unknown> = kind === "tasks" ? overview.tasks : { ...overview[kind] };
    for (const [id, row] of Object.entries(changes)) {
      if (row === null) delete rows[id];
      else rows[id] = row;
    }
    next[kind] = rows;
  }
  return next as unknown as Overview;
}
