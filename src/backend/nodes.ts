/** The backend contract for the nodes of the swarm. */
import type { Node, NodeLoad, NodeSpec } from "../model/node.ts";

export interface ManagerStatus {
  readonly nodeId: string;
  readonly leader: boolean;
  readonly reachability: "reachable" | "unreachable" | "unknown";
  readonly address: string;
}
/** The outcome of losing some nodes. */
export interface LossForecast {
  /** False: no manager could lead any more, and every task stays where it is. */
  readonly keepsMajority: boolean;
  /** Tasks of those nodes. */
  readonly tasks: readonly {
    /** `SERVICE.SLOT`. */
    readonly name: string;
    readonly fromNodeId: string;
    /** Null: nowhere. */
    readonly toNodeId: string | null;
    /** From the loss until it runs there. */
    readonly afterMs: number | null;
    /** Why it runs nowhere; empty where it does. */
    readonly reason: string;
    /** Volumes of the lost node that it had; it begins without their content. */
    readonly volumes: readonly string[];
  }[];
}
export interface NodeBackend {
  list(): Promise<readonly Node[]>;
  get(reference: string): Promise<Node>;
  managers(): Promise<readonly ManagerStatus[]>;
  /** How busy nodes are, by id; those that did not say are missing. */
  loads(): Promise<ReadonlyMap<string, NodeLoad>>;
  /** Tries it on a copy of the cluster's state. */
  forecast(lost: readonly string[], signal: AbortSignal): Promise<LossForecast>;
  update(reference: string, version: number, spec: NodeSpec): Promise<void>;
  remove(reference: string, force: boolean): Promise<void>;
}

/** The API path for the CPU and memory usage of all nodes. Only the leader has it, so followers request it there. */
export const nodeLoadsPath = "/shoal/v1/nodes/load";
