/** The contract that runs a worker's tasks: engine-executor.ts with real containers, the simulator in memory. */
import type { ContainerFile } from "../engine/containers/records.ts";
import type { InstantMs } from "../lib/clock.ts";
import type { Networking } from "../overlay-net/node/networks.ts";
import type { AssignedTask } from "../wire/session.ts";

export interface TaskExit {
  readonly exitCode: number;
  /** False when nobody could know the code. */
  readonly known: boolean;
  readonly oomKilled: boolean;
  readonly finishedAt: InstantMs;
  /** Why it never started, or was ended; empty otherwise. */
  readonly error: string;
}
export interface ExecutedTask {
  readonly taskId: string;
  readonly containerId: string;
  readonly state: "created" | "running" | "exited";
  readonly networking: Networking;
}

/**
 * Steps of a task's life. Every one may be asked again after a crash at any point, and finds what it did before.
 * They reject with ShoalError: "unavailable" means not now (it is tried again), anything else that the task cannot be run.
 */
export interface Executor {
  /** Brings the task's image, which may take long; `tell` is called with how far it is. */
  fetch(task: AssignedTask, tell: (message: string) => void, signal: AbortSignal): Promise<void>;
  /** Refuses what can never run here (no such image, another architecture, full disk) before anything is made. */
  prepare(task: AssignedTask, signal: AbortSignal): Promise<void>;
  /** Makes the container, parked: its networks can be attached, unless it is one of before a crash that has ended. `files` is called when there is none yet. */
  create(
    task: AssignedTask,
    networking: Networking,
    files: () => readonly ContainerFile[],
  ): Promise<{ readonly containerId: string; readonly hasEnded: boolean }>;
  start(taskId: string): Promise<{ readonly containerId: string; readonly pid: number }>;
  /** Of a started one: whether it runs as it should. Waits for the verdict of its health check, if it has one; false: it is unhealthy or ended before, and `wait` says how. */
  works(taskId: string, signal: AbortSignal): Promise<boolean>;
  /** Resolves when it ended, at once when it has; one that is unhealthy is ended. Rejects not-found when there is no container. */
  wait(taskId: string, signal: AbortSignal): Promise<TaskExit>;
  /** Ends it, asking first and killing after the grace. Null: it never ran. */
  shutdown(taskId: string, graceMs: number): Promise<TaskExit | null>;
  remove(taskId: string): Promise<void>;
  /** Told when what was "unavailable" may be there again: who waits tries at once. The returned function ends it. */
  onAvailable(listener: () => void): () => void;
  /** All containers of tasks, from before a restart too. */
  list(): Promise<readonly ExecutedTask[]>;
}
