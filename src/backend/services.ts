/** The backend contract for services, their tasks and the placement of tasks. */
import type { Duplex } from "node:stream";
import type { Service, ServiceSpec } from "../model/service.ts";
import type { Task } from "../model/task.ts";
import type { LogsQuery, TaskLogLine } from "./logs.ts";

/** The place of a task's container in the swarm. */
export interface PlaceOfContainer {
  readonly containerId: string;
  /** Null: this one. */
  readonly node: {
    readonly name: string;
    /** A connection to that node's API, for requests that managers may send it. Throws naming the node. */
    connect(): Promise<Duplex>;
  } | null;
}
export interface ElsewhereBackend {
  /**
   * Finds a task's container by its id, the beginning of one, its name, or `SERVICE.SLOT`. Null when this node knows the
   * reference by itself, or is no manager, or when there is none. Throws when it fits several tasks, or a task without a container.
   */
  find(reference: string): Promise<PlaceOfContainer | null>;
}

export interface ServiceCounts {
  readonly running: number;
  readonly desired: number;
  readonly completed: number;
}
/** For `shoal service explain`. */
export interface TaskExplanation {
  readonly taskId: string;
  readonly taskName: string;
  readonly state: string;
  readonly desired: string;
  readonly nodeId: string | null;
  readonly nodeName: string | null;
  /** One sentence: why it is there, or what it waits for. */
  readonly reason: string;
  readonly sinceMs: number;
  readonly nodes: readonly {
    readonly nodeId: string;
    readonly nodeName: string;
    readonly fits: boolean;
    /** Which filter refused, and why; or the rank. */
    readonly filter: string | null;
    readonly reason: string;
  }[];
}
export interface ServiceBackend {
  list(): Promise<readonly Service[]>;
  get(reference: string): Promise<Service>;
  /** Per service id. */
  counts(serviceIds: readonly string[]): Promise<ReadonlyMap<string, ServiceCounts>>;
  create(spec: ServiceSpec): Promise<{ readonly id: string; readonly warnings: readonly string[] }>;
  /** `spec` null with rollback: back to the previous one. */
  update(
    reference: string,
    version: number,
    spec: ServiceSpec | null,
    options: {
      readonly rollback: boolean;
      /** The spec whose registry credentials are kept when the new one has none. */
      readonly registryAuthFrom: "spec" | "previous-spec";
    },
  ): Promise<{ readonly warnings: readonly string[] }>;
  remove(reference: string): Promise<void>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  /** Each explanation is computed when it is read. */
  explain(reference: string): Promise<Iterable<TaskExplanation>>;
}
/** Moves that would level the tasks of some services, and those under way. */
export interface RebalanceView {
  readonly moves: readonly {
    readonly taskId: string;
    /** `web.3`. */
    readonly taskName: string;
    /** Names of nodes. */
    readonly from: string;
    readonly to: string;
    readonly reason: string;
  }[];
  /** Tasks that move at present. */
  readonly moving: number;
  /** The managers go on until no move is left. */
  readonly isAsked: boolean;
}
/** Where the tasks of a service would go. */
export interface TrialView {
  readonly nodes: readonly { readonly name: string; readonly tasks: number }[];
  /** Tasks that would wait, by the reason. */
  readonly waiting: readonly { readonly tasks: number; readonly reason: string }[];
}
export interface PlacementBackend {
  /** Places the tasks of a new service, and writes nothing. Throws what creating it would throw. */
  tryService(spec: ServiceSpec): Promise<TrialView>;
  /** Of all services when none is named. */
  rebalancePlan(services: readonly string[]): Promise<RebalanceView>;
  /** Has the managers make these moves, and answers what they are. */
  rebalance(services: readonly string[]): Promise<RebalanceView>;
}
export interface TaskBackend {
  /** With `serviceId`, the tasks of other services may be left out. */
  list(serviceId?: string): Promise<readonly Task[]>;
  /** Those of `tasks` that still are what their service wants, however it was changed since (swarmkit orchestrator.IsTaskDirty). */
  upToDate(tasks: readonly Task[]): Promise<readonly Task[]>;
  get(reference: string): Promise<Task>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
}
