/**
 * Manages the lifecycle of standalone containers, which can be started any number of times with the
 * same files until they are removed.
 */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { isDiskFull } from "../../lib/system-errors.ts";
import type { Container } from "../../model/container.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import type { Volumes } from "../volumes/volumes.ts";
import {
  dieAttributes,
  getStartTime,
  lostExit,
  runDurationMs,
  toContainerExit,
  toExitedFields,
} from "./exit.ts";
import { nativeHealthcheck } from "./health.ts";
import type { ContainerNetworks } from "./networks.ts";
import type { PendingAttachments } from "./pending-attachments.ts";
import type { ContainerRecords } from "./records.ts";
import { nextDelayMs, restartDelayMs, startsWithDaemon } from "./restarts.ts";
import type { ContainerRuns } from "./runs.ts";
import { joinedContainerId } from "./shared-namespaces.ts";
import { startFailure } from "./start-failure.ts";
import type { ContainerTable, Entry } from "./table.ts";

export interface UserContainersOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly records: ContainerRecords;
  readonly volumes: Volumes;
  readonly networks: ContainerNetworks;
  readonly runs: ContainerRuns;
  readonly attachments: PendingAttachments;
  /** The locks that serialize operations, keyed by container ID. */
  readonly containerLocks: KeyedQueue;
  readonly clock: Clock;
  readonly log: Log;
  /** Called when a container exits, before the exit is published. */
  readonly onExit: (containerId: string) => void;
}

/** Per-container state that is kept only in memory. */
interface RunState {
  /** Whether the process has been started and the core has not reported its exit yet. */
  expectsExit: boolean;
  /** Cancels the scheduled restart. Null if no restart is scheduled. */
  cancelRestart: (() => void) | null;
  /** The restart delay that preceded this run, or 0 if the container was started manually. */
  waitedMs: number;
  /**
   * Whether `docker restart` is in progress, in which case an exit triggers neither the restart
   * policy nor auto-removal.
   */
  isRestartRequested: boolean;
  /**
   * Whether the last exit could not be saved, for example on a full disk. The container is then
   * kept in the core, so that the daemon can recover the exit after a restart.
   */
  isExitUnsaved: boolean;
}

export class UserContainers {
  readonly #options: UserContainersOptions;
  readonly #runStates = new Map<string, RunState>();
  #isShuttingDown = false;

  constructor(options: UserContainersOptions) {
    this.#options = options;
  }

  /**
   * Starts the container. Returns false if it is already running. On failure, restores the previous
   * state, records the reason and rejects with Docker's error.
   */
  async start(id: string): Promise<boolean> {
    return await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.require(id);
      if (entry.container.state === "running") return false;
      if (this.#isShuttingDown) {
        throw failure("unavailable", `cannot start container ${id}: the host is shutting down`);
      }
      this.#cancelRestart(id);
      entry.container = { ...entry.container, restartCount: 0, stoppedByUser: false };
      await this.#run(entry);
      return true;
    });
  }

  /**
   * Marks the container as stopped by the user, so that its restart policy does not start it again.
   * Returns true if it was waiting to restart, in which case it is now stopped.
   */
  async markStoppedByUser(id: string): Promise<boolean> {
    const { table, containerLocks } = this.#options;
    return await containerLocks.run(id, async () => {
      const entry = table.require(id);
      const wasRestarting = entry.container.restarting === true;
      this.#cancelRestart(id);
      table.change(entry, { stoppedByUser: true, restarting: false });
      await this.#trySave(entry, wasRestarting);
      return wasRestarting;
    });
  }

  /**
   * Rejects further starts and waits for those in progress. Restart policies apply again after the
   * daemon restarts.
   */
  async blockStarts(): Promise<void> {
    const { table, containerLocks } = this.#options;
    this.#isShuttingDown = true;
    await Promise.all(table.containers().map(({ id }) => containerLocks.run(id, async () => {})));
  }

  /** Stops the container by calling `stop`, and starts it again. */
  async restart(id: string, stop: () => Promise<unknown>): Promise<void> {
    const runState = this.#getRunState(id);
    runState.isRestartRequested = true;
    try {
      await stop();
      await this.start(id);
    } finally {
      runState.isRestartRequested = false;
    }
    this.#options.table.publish(id, "restart", {});
  }

  async remove(id: string, keepsVolumes: boolean): Promise<void> {
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.find(id);
      if (entry !== undefined) await this.#remove(entry, keepsVolumes);
    });
  }

  /** Handles an exit event from the core. Duplicate events are ignored. */
  async handleExitEvent({ container: { id } }: Entry, exit: NativeExit): Promise<void> {
    const runState = this.#getRunState(id);
    if (!runState.expectsExit) return;
    runState.expectsExit = false;
    await this.#options.containerLocks.run(id, async () => {
      const entry = this.#options.table.find(id);
      if (entry?.container.state === "running") await this.#handleExit(entry, exit);
    });
  }

  /**
   * Reconciles the container's record with its state in the core. `isFirstReconcile` is true for
   * the first reconciliation since the daemon started. Rejects only if the core is unavailable.
   */
  async reconcile({ container: { id } }: Entry, isFirstReconcile: boolean): Promise<void> {
    try {
      await this.#options.containerLocks.run(id, () => this.#reconcile(id, isFirstReconcile));
    } catch (error) {
      if (error instanceof ShoalError && error.code === "unavailable") throw error;
      this.#options.log.error(
        { id, error: errorMessage(error) },
        "failed to reconcile a container with the native core",
      );
    }
  }

  async #reconcile(id: string, isFirstReconcile: boolean): Promise<void> {
    const entry = this.#options.table.find(id);
    if (entry === undefined) return;
    const coreState = await this.#queryCore(id);
    entry.existsInCore = coreState !== null;
    if (coreState !== null && isFirstReconcile && hasUnknownRun(entry.container, coreState)) {
      await this.#recordUnsavedStart(entry, coreState);
    }
    if (entry.container.state === "running") {
      if (coreState?.status === "running" || coreState?.status === "paused") {
        return this.#resumeTracking(entry, coreState, isFirstReconcile);
      }
      await this.#handleExit(entry, coreState?.exit ?? lostExit(this.#options.clock.now()));
    } else if (!this.#getRunState(id).isExitUnsaved) {
      // Either the start was abandoned when the core crashed, or the exit is already recorded.
      await this.#options.runs.delete(entry);
    }
    // The container may have been auto-removed when its exit was handled.
    if (this.#options.table.find(id) !== entry) return;
    const { container } = entry;
    if (container.host?.autoRemove && (container.state === "exited" || container.error !== "")) {
      await this.#remove(entry, false);
    } else if (
      isFirstReconcile &&
      this.#getRunState(id).cancelRestart === null &&
      startsWithDaemon(container)
    ) {
      this.#scheduleRestart(entry, nextDelayMs(0));
    }
  }

  async #run(entry: Entry): Promise<void> {
    const { table, records, runs, clock } = this.#options;
    const before = entry.container;
    const { id } = before;
    const runState = this.#getRunState(id);
    try {
      await runs.prepare(entry);
      runState.expectsExit = true;
      // Read the time before the start, so that a short-lived process cannot appear to finish
      // before it started.
      const startedAt = clock.now();
      await runs.start(id);
      entry.exit = null;
      table.change(entry, toRunningFields(before, startedAt));
      // With a restart policy the record must be durable, so that it shows the container as running
      // after a host crash.
      await records.save(entry.container, before.host?.restart.name !== "no");
      table.publish(id, "start", {});
      await runs.openAttachments(id);
    } catch (error) {
      runState.expectsExit = false;
      await this.#handleStartFailure(entry, before, error);
    }
  }

  /** Restores the container's state after a failed start, records the error, and throws it. */
  async #handleStartFailure(entry: Entry, before: Container, cause: unknown): Promise<never> {
    const { table, records, runs, attachments, log } = this.#options;
    const { exitCode, error } = startFailure(cause);
    table.change(entry, {
      state: before.state,
      restarting: false,
      health: null,
      pid: 0,
      networks: [],
      ports: [],
      exitCode,
      error: error.message,
    });
    await runs.release(entry, this.#getRunState(before.id).isExitUnsaved);
    attachments.closeAll(before.id);
    try {
      if (before.host?.autoRemove) await this.#remove(entry, false);
      else await records.save(entry.container, true);
    } catch (cleanupError) {
      log.warn(
        { id: before.id, error: errorMessage(cleanupError) },
        "failed to clean up a container that could not be started",
      );
    }
    throw error;
  }

  /** Saves the exit durably, then deletes the container from the core and publishes the exit. */
  async #handleExit(entry: Entry, exit: NativeExit): Promise<void> {
    const { table, records, runs, log } = this.#options;
    const { id } = entry.container;
    const runState = this.#getRunState(id);
    runState.expectsExit = false;
    const exitedContainer = { ...entry.container, ...toExitedFields(exit) };
    const runResult = {
      exitCode: exit.exitCode,
      ranMs: runDurationMs(exitedContainer),
      waitedMs: runState.waitedMs,
    };
    const delayMs = runState.isRestartRequested ? null : restartDelayMs(exitedContainer, runResult);
    const { restartCount = 0 } = exitedContainer;
    const changes: Partial<Container> = {
      ...toExitedFields(exit),
      networks: [],
      ports: [],
      restarting: delayMs !== null,
      restartCount: delayMs === null || this.#isShuttingDown ? restartCount : restartCount + 1,
    };
    try {
      await records.save({ ...exitedContainer, ...changes }, true);
      runState.isExitUnsaved = false;
    } catch (error) {
      // Publish the exit even if the disk is full.
      log.error({ id, error: errorMessage(error) }, "recording an exit failed");
      runState.isExitUnsaved = true;
    }
    this.#options.onExit(id);
    await runs.release(entry, runState.isExitUnsaved);
    entry.exit = toContainerExit(exit, exitedContainer.error);
    entry.container = { ...entry.container, ...changes };
    table.publish(id, "die", dieAttributes(entry.container));
    table.notify(entry);
    if (delayMs !== null) this.#scheduleRestart(entry, delayMs);
    else if (entry.container.host?.autoRemove && !runState.isRestartRequested) {
      await this.#remove(entry, false);
    }
  }

  #scheduleRestart(entry: Entry, delayMs: number): void {
    const { id } = entry.container;
    const { clock, containerLocks, table, log } = this.#options;
    const runState = this.#getRunState(id);
    const start = async () => {
      // Skip the restart if the container was removed, stopped or started in the meantime, or if
      // the host is shutting down.
      if (table.find(id) !== entry || runState.cancelRestart !== cancel || this.#isShuttingDown)
        return;
      runState.cancelRestart = null;
      runState.waitedMs = delayMs;
      try {
        await this.#run(entry);
      } catch (error) {
        log.warn({ id, error: errorMessage(error) }, "failed to restart a container");
        if (!this.#isTransientFailure(entry, error)) return;
        this.#scheduleRestart(entry, nextDelayMs(delayMs));
      }
    };
    table.change(entry, { restarting: true });
    const cancel = clock.wakeAt(
      after(clock.now(), delayMs),
      () => void containerLocks.run(id, start),
    );
    runState.cancelRestart = cancel;
  }

  /**
   * Returns true if a failed restart should be retried: the core or a network is unavailable, the
   * disk is full, or a container whose namespace it shares is also restarting.
   */
  #isTransientFailure({ container: { host: hostConfig } }: Entry, error: unknown): boolean {
    const namespaceOwners = [hostConfig?.networkMode, hostConfig?.pidMode, hostConfig?.ipcMode].map(
      (mode) => this.#options.table.find(joinedContainerId(mode ?? "") ?? ""),
    );
    return (
      (error instanceof ShoalError && error.code === "unavailable") ||
      isDiskFull(error) ||
      namespaceOwners.some((other) => other?.container.restarting === true)
    );
  }

  #cancelRestart(id: string): void {
    const runState = this.#getRunState(id);
    runState.cancelRestart?.();
    runState.cancelRestart = null;
    runState.waitedMs = 0;
  }

  async #remove(entry: Entry, keepsVolumes: boolean): Promise<void> {
    const { table, records, volumes, runs, networks, attachments } = this.#options;
    const { id } = entry.container;
    this.#cancelRestart(id);
    entry.removing = true;
    try {
      await runs.delete(entry);
      await networks.release(id);
      await volumes.detach(entry.container, keepsVolumes);
      await records.remove(id);
    } finally {
      entry.removing = false;
    }
    attachments.closeAll(id);
    table.publish(id, "destroy", {});
    table.drop(entry);
    this.#runStates.delete(id);
  }

  /** Records a start that the previous daemon did not save before it crashed. */
  async #recordUnsavedStart(
    entry: Entry,
    { createdAtMs, startedAtMs }: NativeContainer,
  ): Promise<void> {
    const { table } = this.#options;
    const startedAt = (startedAtMs ?? createdAtMs) as InstantMs;
    entry.exit = null;
    table.change(entry, toRunningFields(entry.container, startedAt));
    await this.#trySave(entry, true);
  }

  /**
   * Saves the record and only logs a failure, because the change takes effect whether or not the
   * disk has space.
   */
  async #trySave({ container }: Entry, durable: boolean): Promise<void> {
    const { records, log } = this.#options;
    await records.save(container, durable).catch((error: unknown) => {
      log.error(
        { id: container.id, error: errorMessage(error) },
        "failed to save a container's record",
      );
    });
  }

  /** Resumes tracking a container that kept running while the daemon or the core was down. */
  #resumeTracking(entry: Entry, coreState: NativeContainer, isFirstReconcile: boolean): void {
    this.#getRunState(entry.container.id).expectsExit = true;
    if (isFirstReconcile) this.#options.networks.adopt(entry.container);
    entry.exit = null;
    this.#options.table.change(entry, {
      paused: coreState.status === "paused",
      startedAt: getStartTime(entry.container, coreState),
      pid: coreState.pid,
      health: coreState.health,
    });
  }

  async #queryCore(id: string): Promise<NativeContainer | null> {
    try {
      return await this.#options.native.call("state", { containerId: id });
    } catch (error) {
      if (isNativeError(error, "not-found")) return null;
      throw error;
    }
  }

  #getRunState(id: string): RunState {
    const existing = this.#runStates.get(id);
    if (existing !== undefined) return existing;
    const runState: RunState = {
      expectsExit: false,
      cancelRestart: null,
      waitedMs: 0,
      isRestartRequested: false,
      isExitUnsaved: false,
    };
    this.#runStates.set(id, runState);
    return runState;
  }
}

/** Returns the record fields for a container whose process has just started. */
function toRunningFields({ healthcheck }: Container, startedAt: InstantMs): Partial<Container> {
  const hasHealthcheck = nativeHealthcheck(healthcheck) !== null;
  return {
    state: "running",
    paused: false,
    restarting: false,
    startedAt,
    exitCode: 0,
    oomKilled: false,
    error: "",
    health: hasHealthcheck ? { status: "starting", failingStreak: 0, results: [] } : null,
  };
}

/**
 * Returns true if the core knows of a run that the record does not show. A start whose error is
 * recorded does not count, because it was already reported as failed.
 */
function hasUnknownRun(
  { error, finishedAt, state }: Container,
  { exit, startedAtMs }: NativeContainer,
): boolean {
  if (state === "running" || startedAtMs === null || error !== "") return false;
  return exit === null || exit.finishedAtMs !== finishedAt;
}
