/** The place where a feature joins a node's agent. */
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { NetworkAssignment } from "../overlay-net/node/networks.ts";
import type {
  AssignedTask,
  FeatureToAgent,
  FeatureToManager,
  FirstAssignments,
} from "../wire/session.ts";
import type { AssignmentState } from "./assignments.ts";

export interface AgentContext {
  readonly clock: Clock;
  readonly log: Log;
  /** Sends a message to the leader, or drops it if no session is open. */
  send(message: FeatureToManager): void;
  assignments(): AssignmentState;
  /** Returns true once the current session has sent the node's tasks. */
  isAssigned(): boolean;
  isRunning(taskId: string): boolean;
  /** Repeats the step for which these tasks wait. */
  retryTasks(isAffected: (task: AssignedTask) => boolean): void;
  /** Has the networks planned again, because the part's `tunnels` have changed. */
  refreshNetworks(): void;
}

/** What a feature adds to the start and the stop of a task. */
export interface TaskHooks {
  /** Called before a task is prepared, and before it starts. It throws to delay or reject the task. */
  checkTask?(task: AssignedTask): Promise<void>;
  /** Returns true if the task's stop is downtime, which its clients must not extend. */
  hurriesStop?(task: AssignedTask): boolean;
  /** Resolves to true if the task must stop when its node is removed from the swarm. */
  mustRunOnce?(task: AssignedTask): Promise<boolean>;
}

/** A part lives as long as the node's agent. */
export interface AgentPart extends TaskHooks {
  /** Called for each task whose container was started before this agent. */
  taskAdopted?(taskId: string): void;
  /** Called before the networks and the tasks start. */
  start?(dataPathPort: number): void | Promise<void>;
  /** Cancels the part's timers, and resolves when its work has ended. */
  stop?(): void | Promise<void>;
  /** Called when the node leaves the swarm, after its tasks have been removed. */
  leave?(): Promise<void>;
  sessionOpened?(): void;
  /** Called in each session, before its first tasks are applied. */
  firstAssignments?(assignments: FirstAssignments): void;
  /** Receives the messages of all features. */
  receive?(message: FeatureToAgent): void;
  /** Called when the assignments have changed. */
  observe?(): void;
  taskEnded?(task: AssignedTask): void;
  dataPathPortChanged?(port: number): void;
  /** Returns the tunnels that carry the overlay's traffic, or null if it travels directly. */
  tunnels?(): NonNullable<NetworkAssignment["mesh"]> | null;
  /** Called before the networks receive an assignment. */
  networksAssigned?(assignment: NetworkAssignment, tasks: Iterable<AssignedTask>): void;
  /** Called when the networks have applied the assignment with this revision. */
  networksApplied?(revision: number): void;
}
