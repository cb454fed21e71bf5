/**
 * The interface for running a node's tasks. engine-executor.ts implements it with real containers,
 * and the simulator implements it in memory.
 */

import type { ContainerFile } from "../engine/containers/records.ts";
import type { InstantMs } from "../lib/clock.ts";
import type { ReadinessProbe } from "../model/probes.ts";
import type { TaskError } from "../model/task-reason.ts";
import type { Networking } from "../overlay-net/node/networks.ts";
import type { AssignedTask } from "../wire/session.ts";

export interface TaskExit {
  readonly exitCode: number;
  /** False if the exit code could not be determined. */
  readonly known: boolean;
  readonly oomKilled: boolean;
  /** After an OOM kill, whether the container had reached its own limit. Absent if that is unknown. */
  readonly atMemoryLimit?: boolean;
  readonly finishedAt: InstantMs;
  /** The reason why the task failed to start or was terminated, or an empty string. */
  readonly error: string;
  /** True if it was terminated because of its health check. */
  readonly isUnhealthy?: boolean;
  /** True if the monitor stopped the container because its lease was not renewed. */
  readonly leaseExpired?: true;
}
export interface ExecutedTask {
  readonly taskId: string;
  readonly containerId: string;
  readonly state: "created" | "running" | "exited";
  readonly networking: Networking;
}

/** Stops the containers whose leases are not renewed, even while the daemon is not running. */
export interface LeaseEnforcer {
  /** Returns the time in ms on the clock that measures deadlines. */
  now(): Promise<number>;
  /**
   * Sets or extends the deadline at which the task's container is killed. The container receives its
   * stop signal `graceMs` earlier. Rejects if it has exited or cannot be given a deadline.
   */
  renew(taskId: string, deadlineMs: number, graceMs: number): Promise<void>;
}

/**
 * The steps of a task's lifecycle. Each step is idempotent, so it can be repeated after a crash at
 * any point. A step that rejects with ShoalError("unavailable") is retried, and any other
 * ShoalError means that the task cannot run.
 */
export interface Executor {
  /** If absent, tasks with a lease are rejected. */
  readonly leases?: LeaseEnforcer;
  /**
   * Pulls the task's image, which may take a long time. `onProgress` receives progress messages.
   */
  fetch(
    task: AssignedTask,
    onProgress: (message: string) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Rejects a task that can never run here before anything is created, for example because of a
   * missing image, a different architecture or a full disk.
   */
  prepare(task: AssignedTask, signal: AbortSignal): Promise<void>;
  /**
   * Creates the container without starting it, so that its networks can be attached. `hasEnded` is
   * true if it already exists from before a crash and has exited. `files` is called only if the
   * container does not exist yet.
   */
  create(
    task: AssignedTask,
    networking: Networking,
    files: () => readonly ContainerFile[],
  ): Promise<{ readonly containerId: string; readonly hasEnded: boolean }>;
  /**
   * Waits until a client has attached to the created container, unless it has been started. `onWait`
   * receives the PID of its process.
   */
  waitForClient?(taskId: string, onWait: (pid: number) => void, signal: AbortSignal): Promise<void>;
  start(
    taskId: string,
  ): Promise<{ readonly containerId: string; readonly pid: number; readonly warning?: string }>;
  /**
   * Waits for the first verdict of a started task's health check, if it has one. Resolves to false
   * if the task is unhealthy or has exited, in which case `wait` returns the details. A project's
   * task that fills a new volume may be unhealthy meanwhile, which `onFilling` reports.
   */
  waitUntilHealthy(
    taskId: string,
    signal: AbortSignal,
    onFilling?: (volumes: readonly string[], isUnhealthy: boolean) => void,
  ): Promise<boolean>;
  /** Returns the volumes that a project's task was the first to write, or null. It never rejects. */
  findFilledVolumes?(
    taskId: string,
  ): Promise<{ readonly names: readonly string[]; readonly startedAt: InstantMs } | null>;
  /**
   * Waits until a started task listens on the ports of its routes, and on `publishedPorts` if its
   * service can sleep. `onWait` receives the reason if that takes a while. Resolves to false if the task has exited.
   */
  waitUntilListening?(
    task: AssignedTask,
    onWait: (reason: TaskError) => void,
    signal: AbortSignal,
    publishedPorts?: readonly number[],
  ): Promise<boolean>;
  /**
   * Resolves when the container has exited. An unhealthy container is stopped, unless `isSpared`
   * returns true by then. Rejects with "not-found" if there is no container.
   */
  wait(taskId: string, signal: AbortSignal, isSpared?: () => boolean): Promise<TaskExit>;
  /** Tells whether a task that has just exited has filled the node's disk. It never rejects. */
  hasFilledDisk?(taskId: string): Promise<boolean>;
  /**
   * Starts watching a started task until `signal` aborts. `onChange` receives null when the task
   * becomes ready, and otherwise the reason why it is not. If absent, readiness is not supported.
   */
  watchReadiness?(
    taskId: string,
    probe: ReadinessProbe,
    onChange: (reason: string | null) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Stops the container, and kills it after the grace period. Its open connections get `drainMs`
   * before the signal, and those of the HTTP proxies to `routedAddress` get another grace period
   * before that. Resolves to null if it never ran.
   */
  shutdown(
    taskId: string,
    graceMs: number,
    drainMs?: number,
    routedAddress?: string,
  ): Promise<TaskExit | null>;
  remove(taskId: string): Promise<void>;
  /**
   * Registers a listener that is called when an "unavailable" step may succeed again. Returns a
   * function that unregisters it.
   */
  onAvailable(listener: () => void): () => void;
  /** Lists all task containers, including those from before a restart. */
  list(): Promise<readonly ExecutedTask[]>;
}
