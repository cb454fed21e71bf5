/** The overview of a cluster, as browsers get it: short rows of each kind. */

export interface NodeRow {
  readonly id: string;
  readonly name: string;
  readonly role: "manager" | "worker";
  readonly isLeader: boolean;
  /** Of managers: whether the leader hears it. */
  readonly isReachable: boolean;
  readonly availability: string;
  readonly state: string;
  readonly stateMessage: string;
  readonly address: string;
  readonly engineVersion: string;
  readonly platform: string;
  readonly nanoCpus: number;
  readonly memoryBytes: number;
  readonly labels: Readonly<Record<string, string>>;
}
/** How busy a node is, each from 0 to 1. */
export interface LoadRow {
  readonly id: string;
  readonly cpu: number;
  readonly memory: number;
}
export interface ServiceRow {
  readonly id: string;
  readonly name: string;
  /** Of the stack that it belongs to; empty: none. */
  readonly stack: string;
  readonly mode: string;
  /** Tasks that are to run; null: one on each node that fits. */
  readonly replicas: number | null;
  readonly image: string;
  readonly ports: readonly string[];
  readonly networkIds: readonly string[];
  readonly secrets: readonly string[];
  readonly configs: readonly string[];
  /** Named ones, as its tasks mount them. */
  readonly volumes: readonly string[];
  readonly update: { readonly state: string; readonly message: string } | null;
  readonly updatedAt: number;
  /** Version of its spec; tasks made from an older one are still to be replaced. */
  readonly specVersion: number;
  /** It has a previous spec. */
  readonly canRollBack: boolean;
}
export interface TaskRow {
  readonly id: string;
  readonly serviceId: string;
  /** Its slot, or the node of a global service's task. */
  readonly place: string;
  readonly nodeId: string | null;
  readonly state: string;
  readonly desired: string;
  /** Why it waits or failed; empty when all is well. */
  readonly error: string;
  readonly since: number;
  readonly specVersion: number;
  /** Reserved on its node. */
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
export type Rows<Row> = Readonly<Record<string, Row>>;
/** Each kind by id. */
export interface Overview {
  readonly nodes: Rows<NodeRow>;
  readonly loads: Rows<LoadRow>;
  readonly services: Rows<ServiceRow>;
  readonly tasks: Rows<TaskRow>;
  readonly networks: Rows<NetworkRow>;
  readonly secrets: Rows<FileRow>;
  readonly configs: Rows<FileRow>;
}
/** Rows that are new or other than before; null: the row is gone. */
export type OverviewChange = {
  readonly [Kind in keyof Overview]?: Readonly<Record<string, Overview[Kind][string] | null>>;
};
export const kinds: readonly (keyof Overview)[] = [
  "nodes",
  "loads",
  "services",
  "tasks",
  "networks",
  "secrets",
  "configs",
];

/**
 * The overview once `change` has happened. Kinds that it does not touch stay the same objects, and are not drawn again.
 * Tasks are changed in place, for there are thousands: who wants to know of changes looks at the lists of ClusterState.
 */
export function changed(overview: Overview, change: OverviewChange): Overview {
  const next: Record<string, Record<string, unknown>> = { ...overview };
  for (const kind of kinds) {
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
