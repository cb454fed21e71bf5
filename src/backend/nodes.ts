/** The backend contract for the nodes of the swarm. */
import type { ReviewJson } from "../features/stacks/model/loss.ts";
import type { DiskUsage } from "../model/disk-usage.ts";
import type { GarbageReport } from "../model/garbage.ts";
import type { Node, NodeLoad, NodeSpec } from "../model/node.ts";

export interface ManagerStatus {
  readonly nodeId: string;
  readonly leader: boolean;
  readonly reachability: "reachable" | "unreachable" | "unknown";
  readonly address: string;
}
/** The predicted outcome of losing some nodes. */
export interface LossForecast {
  /** False if the managers would lose quorum, in which case no task is rescheduled. */
  readonly keepsMajority: boolean;
  /** The tasks on the lost nodes, and the tasks on other nodes that their replacements evict. */
  readonly tasks: readonly {
    /** The task name as `SERVICE.SLOT`. */
    readonly name: string;
    readonly fromNodeId: string;
    /** The node that would run the replacement, or null if it cannot be placed. */
    readonly toNodeId: string | null;
    /** The time from the loss until the replacement runs. */
    readonly afterMs: number | null;
    /** The reason why the task is evicted or cannot be placed, or "". */
    readonly reason: string;
    /** The task's volumes on the lost node. The replacement starts without their data. */
    readonly volumes: readonly string[];
  }[];
}
export interface NodeChange {
  readonly reference: string;
  readonly spec: NodeSpec;
}

export interface NodeBackend {
  list(): Promise<readonly Node[]>;
  get(reference: string): Promise<Node>;
  managers(): Promise<readonly ManagerStatus[]>;
  /** Returns the load of each node, keyed by ID. Nodes that have not reported it are omitted. */
  loads(): Promise<ReadonlyMap<string, NodeLoad>>;
  /** Simulates the loss or the drain of the given nodes on a copy of the cluster state. */
  forecast(
    lostNodes: readonly string[],
    signal: AbortSignal,
    isDrain?: boolean,
  ): Promise<LossForecast>;
  /** Finds the services that the new specs would leave without a place, and changes nothing. */
  review(changes: readonly NodeChange[]): Promise<ReviewJson>;
  /** Returns a warning for each service whose constraints no node meets any more. */
  update(reference: string, version: number, spec: NodeSpec): Promise<readonly string[]>;
  /** Returns warnings about the data and the tasks that the node had. */
  remove(reference: string, force: boolean): Promise<readonly string[]>;
  /** Marks the exclusive tasks of a node that is off as stopped, and returns their names. */
  fence(reference: string): Promise<readonly string[]>;
}

/**
 * The API path for the CPU and memory usage of all nodes. Only the leader has this data, so
 * followers request it from the leader.
 */
export const nodeLoadsPath = "/shoal/v1/nodes/load";

/** The reply of one node, or the reason why there is none. */
export type NodeResult<T> = { readonly nodeId: string; readonly hostname: string } & (
  | { readonly value: T }
  | { readonly error: string }
);
export interface NodeDiskBackend {
  /** Measures the given nodes, or all nodes if the list is empty. */
  measure(references: readonly string[]): Promise<readonly NodeResult<DiskUsage>[]>;
  prune(isDryRun: boolean): Promise<readonly NodeResult<GarbageReport>[]>;
}
