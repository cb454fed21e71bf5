/** The backend contract for services, their tasks and the placement of tasks. */

import type { Duplex } from "node:stream";
import type { ScalingJson } from "../features/scaling/model/status.ts";
import type { RolloutOperation, Service, ServiceSpec } from "../model/service.ts";
import type { ServiceHealth } from "../model/service-health.ts";
import type { Task } from "../model/task.ts";
import type { LogsQuery, TaskLogLine } from "./logs.ts";

/** The location of a task's container in the swarm. */
export interface ContainerLocation {
  readonly containerId: string;
  /** The node that runs the container, or null if it is this node. */
  readonly node: {
    readonly name: string;
    /**
     * Opens a connection to the node's API for forwarded requests. Errors include the node's name.
     */
    connect(): Promise<Duplex>;
  } | null;
}
export interface TaskContainerLocator {
  /**
   * Finds a task's container by ID, ID prefix, name or `SERVICE.SLOT`. Returns null if the
   * reference resolves locally, if this node is not a manager, or if nothing matches. Throws if it
   * matches several tasks, a task without a container or the name of a service, and with `isExec` if
   * the task's service sleeps.
   */
  find(reference: string, isExec?: boolean): Promise<ContainerLocation | null>;
  /** Finds a node by ID or name, for a request about any of its containers. Throws unless this node is a manager. */
  findNode(reference: string): ContainerLocation["node"];
}

export interface ServiceCounts {
  readonly running: number;
  readonly desired: number;
  readonly completed: number;
}
/** The scheduling details of a task, for `shoal service explain`. */
export interface TaskExplanation {
  readonly taskId: string;
  readonly taskName: string;
  readonly state: string;
  readonly desired: string;
  readonly nodeId: string | null;
  readonly nodeName: string | null;
  /** One sentence that explains why the task is on its node, or what it is waiting for. */
  readonly reason: string;
  readonly sinceMs: number;
  readonly nodes: readonly {
    readonly nodeId: string;
    readonly nodeName: string;
    readonly fits: boolean;
    /**
     * The filter that rejected the node, or null. `reason` explains the rejection or gives the
     * node's rank.
     */
    readonly filter: string | null;
    readonly reason: string;
  }[];
}
export interface ServiceBackend {
  list(): Promise<readonly Service[]>;
  get(reference: string): Promise<Service>;
  /** Pauses or resumes an update, or promotes or aborts its canaries. */
  controlRollout(reference: string, operation: RolloutOperation): Promise<void>;
  /** Ends the sleep of a service. It does nothing if the service is awake. */
  wake(reference: string): Promise<void>;
  /** Returns the verdict on one service, or on all if `reference` is null. They are keyed by service ID. */
  health(reference: string | null): Promise<ReadonlyMap<string, ServiceHealth>>;
  /** Returns the task counts, keyed by service ID. */
  counts(serviceIds: readonly string[]): Promise<ReadonlyMap<string, ServiceCounts>>;
  create(spec: ServiceSpec): Promise<{ readonly id: string; readonly warnings: readonly string[] }>;
  /** Updates a service. For a rollback to the previous spec, `spec` is null. */
  update(
    reference: string,
    version: number,
    spec: ServiceSpec | null,
    options: {
      readonly rollback: boolean;
      /** The spec whose registry credentials are kept when the new one has none. */
      readonly registryAuthFrom: "spec" | "previous-spec";
      /** True if the spec's replica count is only the default, which the client did not ask for. */
      readonly omitsReplicas?: true;
      /** Set if the spec's image has no digest only because the client's lookup has failed. */
      readonly lookupError?: string;
    },
  ): Promise<{ readonly warnings: readonly string[] }>;
  remove(reference: string): Promise<void>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  /** Returns null if the service has no range. With `isLocal`, a follower does not ask the leader. */
  scaling(reference: string, isLocal: boolean): Promise<ScalingJson | null>;
  /** Explanations are computed lazily during iteration. */
  explain(reference: string): Promise<Iterable<TaskExplanation>>;
}
/**
 * The moves that would balance the tasks of some services across nodes, and the status of a
 * rebalance in progress.
 */
export interface RebalanceView {
  readonly moves: readonly {
    readonly taskId: string;
    /** The task name, such as `web.3`. */
    readonly taskName: string;
    /** `from` and `to` are node names. */
    readonly from: string;
    readonly to: string;
    readonly reason: string;
  }[];
  /** The number of tasks that are currently moving. */
  readonly moving: number;
  /** Whether a rebalance has been requested. The managers continue it until no moves remain. */
  readonly isRequested: boolean;
}
/** The simulated placement of a service's tasks. */
export interface TrialView {
  readonly nodes: readonly { readonly name: string; readonly tasks: number }[];
  /** The number of tasks that would remain pending, grouped by reason. */
  readonly waiting: readonly { readonly tasks: number; readonly reason: string }[];
  /** The warnings of creating the service, and the tasks that it would evict. */
  readonly warnings: readonly string[];
}
export interface PlacementBackend {
  /**
   * Simulates the placement of a new service without changing any state. Throws the same errors as
   * creating the service.
   */
  tryService(spec: ServiceSpec): Promise<TrialView>;
  /** Plans a rebalance of the given services, or of all services if the list is empty. */
  rebalancePlan(services: readonly string[]): Promise<RebalanceView>;
  /** Starts a rebalance and returns the planned moves. */
  rebalance(services: readonly string[]): Promise<RebalanceView>;
}
export interface TaskBackend {
  /**
   * Lists tasks. `serviceId` and `nodeId` are hints that allow the implementation to omit the tasks
   * of other services and nodes.
   */
  list(serviceId?: string, nodeId?: string): Promise<readonly Task[]>;
  /**
   * Returns the tasks that still match the current spec of their service. See
   * orchestrator.IsTaskDirty in swarmkit.
   */
  upToDate(tasks: readonly Task[]): Promise<readonly Task[]>;
  get(reference: string): Promise<Task>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
}
