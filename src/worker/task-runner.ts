/**
 * Runs one task through its lifecycle, one step at a time. The runner can resume after a crash
 * between any two steps. If a step has to wait, the task status contains the reason.
 */

import { AssertionError, assert } from "../lib/assert.ts";
import { after, type Clock, nsPerMs, waitAtMost } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Semaphore } from "../lib/semaphore.ts";
import { defaultStopGraceNs } from "../model/defaults.ts";
import { isExclusive } from "../model/exclusive.ts";
import { isRouted } from "../model/http-routes.ts";
import { readReadinessProbe } from "../model/probes.ts";
import { type TaskStatus, taskName } from "../model/task.ts";
import { taskContainerId } from "../model/task-container-id.ts";
import {
  exitError,
  filledDiskError,
  notReadyError,
  type TaskError,
  taskError,
  WaitError,
  withDetail,
  withError,
} from "../model/task-reason.ts";
import { isBefore, isTerminal, type TaskState } from "../model/task-state.ts";
import type { Networks } from "../overlay-net/node/networks.ts";
import { NativeError } from "../wire/native-core.ts";
import type { AssignedTask } from "../wire/session.ts";
import type { TaskHooks } from "./agent-part.ts";
import type { Executor, TaskExit } from "./executor.ts";
import { describeFirstStart, findUnfinishedVolumes } from "./first-start.ts";
import type { TaskLeases } from "./leases.ts";
import { moveDrainMsMax, rejectionSaveMsMax, retryMsMax, retryMsMin } from "./limits.ts";
import { nextStep, type Step } from "./next-step.ts";
import { classifyOomKill } from "./out-of-memory.ts";
import { waitWithReadiness } from "./readiness.ts";
import type { TaskContent } from "./task-content.ts";

export interface RunnerOptions {
  readonly executor: Executor;
  readonly networks: Networks;
  readonly clock: Clock;
  readonly log: Log;
  /** Limits how many tasks are prepared or started concurrently. All tasks on the node share it. */
  readonly semaphore: Semaphore;
  readonly leases: Pick<TaskLeases, "acquire">;
  readonly hooks: readonly TaskHooks[];
  readonly resolveContent: (task: AssignedTask) => TaskContent;
  /** Returns the reason why the task has to wait before it is prepared or started, or null. */
  readonly getWaitReason?: (
    task: AssignedTask,
    step: "prepare" | "start",
  ) => TaskError | string | null;
  /** Returns the condition of the node that explains why a task did not start, or null. */
  readonly findNodeFault?: (error: unknown) => Promise<TaskError | null>;
  /** Returns the task's ports that its service publishes on every node. */
  readonly listPublishedPorts?: () => readonly number[];
  readonly report: (taskId: string, status: TaskStatus) => void;
  /** Stores a status on the node without sending it. */
  readonly save?: (taskId: string, status: TaskStatus) => Promise<void>;
  /** Called when the task is no longer assigned and its container has been removed. */
  readonly onRemoved: (taskId: string) => void;
}

export class TaskRunner {
  readonly #options: RunnerOptions;
  #task: AssignedTask;
  #status: TaskStatus;
  #assigned = true;
  #removed = false;
  #stopped = false;
  #isUrgent = false;
  #retryMs = retryMsMin;
  /** Aborts the current step when it is no longer needed. */
  #stepAbortController: AbortController | null = null;
  /** Interrupts the wait between two steps. */
  #wake: (() => void) | null = null;
  #changeCount = 0;
  /** The managers disable the health check of a job that becomes awaited while its container runs. */
  readonly #isSpared = () => this.#task.spec.container.health?.test[0] === "NONE";

  /** `status` is the task's last status before the daemon restarted, or null for a new task. */
  constructor(options: RunnerOptions, task: AssignedTask, status: TaskStatus | null) {
    this.#options = options;
    this.#task = task;
    this.#status = status ?? {
      // The step after `running` finds out whether the container still exists.
      state: task.isRestored === true ? "running" : "assigned",
      message: "scheduler assigned task to node",
      error: null,
      exitCode: null,
      containerId: null,
      pid: 0,
      at: options.clock.now(),
      appliedAt: null,
    };
  }

  get task(): AssignedTask {
    return this.#task;
  }

  get isStopping(): boolean {
    return !this.#assigned || isTerminal(this.#task.desired);
  }

  get isUrgent(): boolean {
    return this.#isUrgent;
  }

  get status(): TaskStatus {
    return this.#status;
  }

  /** Starts the runner. Call it only once. */
  start(): void {
    this.#loop().catch((error: unknown) => {
      // An error here is a bug, so crash the process instead of failing only this task.
      queueMicrotask(() => {
        throw error;
      });
    });
  }

  /** Applies a new version of the assigned task. */
  update(task: AssignedTask): void {
    assert(task.id === this.#task.id, `task ${task.id} must belong to this runner`);
    // Never undo a stop request. A new leader does not know that the task was already told to stop,
    // and may take a moment to repeat the request.
    const isStopping = isTerminal(this.#task.desired) && !isTerminal(task.desired);
    this.#task = isStopping ? { ...task, desired: this.#task.desired } : task;
    this.#notifyChange();
  }

  /**
   * Retries a waiting step immediately, because the missing image, network or secret may now be
   * available.
   */
  retryNow(): void {
    this.#retryMs = retryMsMin;
    this.#wake?.();
  }

  /**
   * Marks the task as no longer assigned. The runner shuts it down, removes it, and then calls
   * `onRemoved`.
   */
  unassign(): void {
    this.#assigned = false;
    this.#notifyChange();
  }

  /**
   * Stops the task although it is still assigned, because the host is shutting down or the node was
   * removed. An urgent stop does not wait for the task's clients.
   */
  shutDown(isUrgent = false): void {
    this.#isUrgent ||= isUrgent;
    if (!isTerminal(this.#task.desired)) this.update({ ...this.#task, desired: "shutdown" });
  }

  /** Stops the runner because the daemon is exiting. The container keeps running. */
  stop(): void {
    this.#stopped = true;
    this.#notifyChange();
  }

  async #loop(): Promise<void> {
    while (!this.#stopped) {
      const seenChangeCount = this.#changeCount;
      const step = this.#nextStep();
      if (step === "none" || step === "hold") {
        if (step === "none" && !this.#assigned) return this.#options.onRemoved(this.#task.id);
        await this.#pause(seenChangeCount, null);
        continue;
      }
      try {
        await this.#runStep(step);
        this.#retryMs = retryMsMin;
      } catch (error) {
        await this.#handleStepError(step, error, seenChangeCount);
      }
    }
  }

  #nextStep(): Step {
    return nextStep({
      desired: this.#assigned ? this.#task.desired : null,
      state: this.#status.state,
      removed: this.#removed,
    });
  }

  async #runStep(step: Exclude<Step, "none" | "hold">): Promise<void> {
    const { executor, networks, semaphore } = this.#options;
    const { id } = this.#task;
    switch (step) {
      case "accept":
        return this.#report("accepted", "accepted", {});
      case "prepare":
        this.#throwIfBlocked(step);
        // A retry keeps the reason why the previous attempt has to wait.
        if (this.#status.state !== "preparing") this.#report("preparing", "preparing", {});
        // Fetch the image outside the semaphore so that a slow registry does not block other tasks.
        await this.#runAbortable((signal) =>
          executor.fetch(
            this.#options.resolveContent(this.#task).task,
            (message) => this.#report("preparing", message, {}),
            signal,
          ),
        );
        await semaphore.run(() =>
          this.#runAbortable(async (signal) => {
            const { task, files } = this.#options.resolveContent(this.#task);
            // Report a missing secret now, before the task that this one replaces is stopped.
            files();
            for (const hooks of this.#options.hooks) await hooks.checkTask?.(task);
            await executor.prepare(task, signal);
            signal.throwIfAborted();
            await networks.prepare(this.#task);
          }),
        );
        return this.#report("ready", "prepared", {});
      case "start": {
        this.#throwIfBlocked(step);
        const setDeadline = isExclusive(this.#task.serviceLabels)
          ? await this.#runAbortable((signal) => this.#options.leases.acquire(this.#task, signal))
          : null;
        // A retry keeps the reason why the previous attempt has to wait.
        if (this.#status.state !== "starting") this.#report("starting", "starting", {});
        if (this.#task.spec.container.client !== undefined) await this.#waitForClient();
        const containerStatus = await semaphore.run(() =>
          this.#runAbortable((signal) => this.#startContainer(signal, setDeadline)),
        );
        const { warning } = containerStatus;
        this.#report("starting", "starting", warning === undefined ? {} : { warning });
        if (!(await this.#runAbortable((signal) => this.#waitUntilUsable(signal)))) {
          return await this.#reportExit(
            await this.#runAbortable((signal) => executor.wait(id, signal, this.#isSpared)),
          );
        }
        const exit = await this.#waitUntilReady();
        if (exit !== null) return await this.#reportExit(exit);
        return this.#report("running", "started", containerStatus);
      }
      case "wait":
        return await this.#reportExit(
          await this.#runAbortable((signal) => this.#waitForExit(signal)),
        );
      case "shutdown": {
        const graceMs = (this.#task.spec.container.stopGraceNs ?? defaultStopGraceNs) / nsPerMs;
        const isHurried = this.#options.hooks.some((hooks) => hooks.hurriesStop?.(this.#task));
        const drainMs = this.#isUrgent ? 0 : isHurried ? moveDrainMsMax : undefined;
        // A move of a volume is downtime, which a long request must not extend.
        const isDrained = drainMs === undefined && isRouted(this.#task.serviceLabels);
        const routedAddress = isDrained ? this.#task.attachments.at(-1)?.address : undefined;
        const exit = await executor.shutdown(id, graceMs, drainMs, routedAddress);
        networks.release(id);
        return this.#report("shutdown", "shutdown", {
          pid: 0,
          ...(exit === null ? {} : { exitCode: exit.exitCode }),
        });
      }
      case "remove":
        networks.release(id);
        await executor.remove(id);
        this.#removed = true;
        return;
      default:
        return step satisfies never;
    }
  }

  /** Returns false if the task is unhealthy or has exited. */
  async #waitUntilUsable(signal: AbortSignal): Promise<boolean> {
    const { executor } = this.#options;
    const onFilling = (volumes: readonly string[], isUnhealthy: boolean) =>
      this.#report("starting", "starting", describeFirstStart(volumes, isUnhealthy));
    if (!(await executor.waitUntilHealthy(this.#task.id, signal, onFilling))) return false;
    const onWait = (reason: TaskError) => this.#report("starting", "starting", reason);
    const published = this.#options.listPublishedPorts?.();
    return (await executor.waitUntilListening?.(this.#task, onWait, signal, published)) ?? true;
  }

  /** Returns null when the task is ready, or its exit if it ends first. */
  async #waitUntilReady(): Promise<TaskExit | null> {
    const { id, serviceLabels } = this.#task;
    const probe = readReadinessProbe(serviceLabels);
    if (probe === null) return null;
    const onChange = (reason: string | null) => {
      if (reason !== null) this.#report("starting", "starting", notReadyError(reason));
      return reason === null;
    };
    return await this.#runAbortable((signal) =>
      waitWithReadiness(this.#options.executor, id, probe, onChange, signal),
    );
  }

  /** Reports each change of the task's readiness while it waits. */
  async #waitForExit(signal: AbortSignal): Promise<TaskExit> {
    const { executor } = this.#options;
    const { id, serviceLabels } = this.#task;
    const probe = readReadinessProbe(serviceLabels);
    const onChange = (reason: string | null) => {
      const error = reason === null ? null : notReadyError(reason);
      this.#report("running", "started", { ...error, isUnready: error !== null });
      return false;
    };
    const exit = probe && (await waitWithReadiness(executor, id, probe, onChange, signal));
    return exit ?? (await executor.wait(id, signal, this.#isSpared));
  }

  #throwIfBlocked(step: "prepare" | "start"): void {
    const waitReason = this.#options.getWaitReason?.(this.#task, step) ?? null;
    if (waitReason !== null) throw new WaitError(waitReason);
  }

  /**
   * Creates the container, attaches its interfaces and DNS names, and then starts the process. This
   * order ensures that the first DNS lookup of the process gets the correct answer.
   */
  async #startContainer(
    signal: AbortSignal,
    setDeadline: (() => Promise<void>) | null,
  ): Promise<Pick<TaskStatus, "containerId" | "pid" | "ports" | "warning">> {
    const { executor, networks } = this.#options;
    const { task, networking, containerId, hasEnded } = await this.#createContainer(signal);
    // A container that has already exited has no interfaces to attach. Only its exit status remains
    // to be reported.
    if (!hasEnded) await networks.attach(task, containerId);
    if (!hasEnded && setDeadline !== null) await setDeadline();
    signal.throwIfAborted();
    const { pid, warning } = await executor.start(task.id);
    const { ports } = networking;
    return { containerId, pid, ...(ports.length > 0 && { ports }), ...(warning && { warning }) };
  }

  /** Does nothing more if the container exists. */
  async #createContainer(signal: AbortSignal) {
    const { executor, networks, resolveContent } = this.#options;
    const { task, files } = resolveContent(this.#task);
    for (const hooks of this.#options.hooks) await hooks.checkTask?.(task);
    const networking = await networks.connect(task);
    signal.throwIfAborted();
    const created = await executor.create(task, networking, files);
    signal.throwIfAborted();
    return { task, networking, ...created };
  }

  /** The PID in the status tells the client that it can attach. The wait holds up no other task. */
  async #waitForClient(): Promise<void> {
    const { executor, semaphore } = this.#options;
    await semaphore.run(() => this.#runAbortable((signal) => this.#createContainer(signal)));
    const onWait = (pid: number) => this.#report("starting", "waiting for its client", { pid });
    await this.#runAbortable(async (signal) =>
      executor.waitForClient?.(this.#task.id, onWait, signal),
    );
  }

  async #reportExit(exit: TaskExit): Promise<void> {
    this.#options.networks.release(this.#task.id);
    if (exit.leaseExpired) {
      // The task did not fail or complete, so it is replaced like a task whose node was lost.
      this.#report("shutdown", "shutdown", { error: exit.error, exitCode: exit.exitCode, pid: 0 });
      return;
    }
    // The leader must learn this with the exit, before it places the successor.
    const { executor } = this.#options;
    const hasFilledDisk =
      executor.hasFilledDisk !== undefined && (await executor.hasFilledDisk(this.#task.id));
    const filled = executor.findFilledVolumes && (await executor.findFilledVolumes(this.#task.id));
    if (this.#stopped) return;
    if (exit.exitCode === 0 && exit.known && exit.error === "") {
      const warning = hasFilledDisk && filledDiskError("task: exit (0)");
      this.#report("complete", "finished", { ...warning, exitCode: 0, pid: 0 });
      return;
    }
    const oomKill = exit.oomKilled ? classifyOomKill(this.#task, exit.atMemoryLimit) : null;
    const cause = exit.known ? oomKill : ({ kind: "ended-with-node" } as const);
    const reason = exit.isUnhealthy ? ({ kind: "unhealthy" } as const) : undefined;
    const ending =
      exit.error === "" ? exitError(exit.exitCode, cause) : taskError(exit.error, reason);
    const failed = hasFilledDisk ? filledDiskError(ending.error) : ending;
    const { error } = failed;
    const names = { task: this.#task.id, taskName: taskName(this.#task) };
    this.#options.log.warn({ ...names, exitCode: exit.exitCode, error }, "task failed");
    const unfinished = findUnfinishedVolumes(filled ?? null, exit, this.#status.state);
    this.#report("failed", "started", {
      ...failed,
      ...unfinished,
      exitCode: exit.exitCode,
      pid: 0,
    });
  }

  async #handleStepError(step: Step, error: unknown, seenChangeCount: number): Promise<void> {
    if (error instanceof AssertionError) throw error;
    // The step was interrupted because the runner stopped or the desired state changed.
    if (this.#stopped || (this.#changeCount !== seenChangeCount && isAbort(error))) return;
    // A task that a blocked node cannot start has not failed. It waits until the leader withdraws it.
    const isStart = step === "prepare" || step === "start";
    const nodeFault = isStart ? await this.#options.findNodeFault?.(error) : null;
    if (this.#stopped) return;
    const cause = nodeFault
      ? withDetail(nodeFault, `: ${errorMessage(error)}`)
      : toTaskError(error);
    const errorText = cause.error;
    const isTransient =
      Boolean(nodeFault) || (error instanceof ShoalError && error.code === "unavailable");
    const isRetried = isTransient || step === "shutdown" || step === "remove";
    if (isRetried || (isExclusive(this.#task.serviceLabels) && !(await this.#kill()))) {
      // A task can wait for days, so the same error is logged only once.
      if (errorText !== this.#status.error) {
        this.#options.log.warn(
          { task: this.#task.id, taskName: taskName(this.#task), step, error: errorText },
          "task step failed and will be retried",
        );
      }
      if (!isTerminal(this.#status.state)) {
        this.#report(this.#status.state, this.#status.message, cause);
      }
      // The leader needs time to withdraw the task, and a retry would pull its image again.
      await this.#pause(seenChangeCount, nodeFault ? retryMsMax : this.#retryMs);
      this.#retryMs = Math.min(this.#retryMs * 2, retryMsMax);
      return;
    }
    this.#options.log.warn(
      { task: this.#task.id, taskName: taskName(this.#task), step, error: errorText },
      "task cannot run",
    );
    this.#options.networks.release(this.#task.id);
    if (isBefore(this.#status.state, "starting")) return await this.#reject(errorText);
    const isContainerMissing =
      step === "wait" && error instanceof ShoalError && error.code === "not-found";
    const failed = isContainerMissing ? this.#describeMissingContainer() : { error: errorText };
    this.#report("failed", this.#status.message, { ...failed, pid: 0 });
  }

  /**
   * Stores the rejection before the managers learn of it. No container shows that the task has
   * ended, so a restarted daemon would otherwise start it beside its replacement.
   */
  async #reject(error: string): Promise<void> {
    const { clock, save } = this.#options;
    const status = this.#createStatus("rejected", this.#status.message, { error });
    // A full or slow disk must not hide the rejection. The report logs an error of its own write.
    const saved = save?.(this.#task.id, status).catch(() => {});
    if (saved !== undefined) await waitAtMost(clock, rejectionSaveMsMax, saved);
    if (!this.#stopped) this.#report(status.state, status.message, { error });
  }

  #describeMissingContainer(): TaskError {
    const subject = "the container no longer exists";
    return this.#task.isRestored === true
      ? taskError(`${subject}: the swarm was restored from a backup`, { kind: "ended-with-node" })
      : taskError(
          `${subject}: the host or the process that supervised the container was restarted`,
        );
  }

  /**
   * Kills the container, and returns whether that succeeded. A step can fail after the process has
   * started, and the failure of an exclusive task lets its replacement start.
   */
  async #kill(): Promise<boolean> {
    return await this.#options.executor.shutdown(this.#task.id, 0).then(
      () => true,
      () => false,
    );
  }

  #report(state: TaskState, message: string, overrides: Partial<TaskStatus>): void {
    const next = this.#createStatus(state, message, overrides);
    if (JSON.stringify(next) === JSON.stringify(this.#status)) return;
    this.#status = next;
    this.#options.report(this.#task.id, next);
  }

  #createStatus(state: TaskState, message: string, overrides: Partial<TaskStatus>): TaskStatus {
    const last = this.#status;
    assert(
      !isBefore(state, last.state),
      `the state of task ${this.#task.id} does not move backward (from ${last.state} to ${state})`,
    );
    // A task that runs or has completed has finished its first start.
    const { newVolumes: _, ...finished } = last;
    return {
      ...withError(state === "running" || state === "complete" ? finished : last, null),
      containerId: isBefore(state, "starting") ? null : taskContainerId(this.#task.id),
      ...overrides,
      // A task in a terminal state has no reachable ports.
      ...(isTerminal(state) && last.ports !== undefined && { ports: [] }),
      state,
      message,
      at: last.state === state ? last.at : this.#options.clock.now(),
    };
  }

  async #runAbortable<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const controller = new AbortController();
    this.#stepAbortController = controller;
    this.#abortStepIfObsolete();
    try {
      controller.signal.throwIfAborted();
      return await work(controller.signal);
    } finally {
      this.#stepAbortController = null;
    }
  }

  #notifyChange(): void {
    this.#changeCount++;
    this.#abortStepIfObsolete();
    this.#wake?.();
  }

  #abortStepIfObsolete(): void {
    if (this.#stopped || this.#nextStep() === "shutdown") this.#stepAbortController?.abort();
  }

  /**
   * Waits until the change count differs from `seenChangeCount`, or until `durationMs` has elapsed
   * if it is not null.
   */
  async #pause(seenChangeCount: number, durationMs: number | null): Promise<void> {
    if (this.#changeCount !== seenChangeCount) return;
    await new Promise<void>((resolve) => {
      const { clock } = this.#options;
      const cancel =
        durationMs === null
          ? () => {}
          : clock.wakeAt(after(clock.now(), durationMs), () => this.#wake?.());
      this.#wake = () => {
        this.#wake = null;
        cancel();
        resolve();
      };
    });
  }
}

function toTaskError(error: unknown): TaskError {
  if (error instanceof WaitError) return error.taskError;
  return taskError(error instanceof NativeError ? error.reason : errorMessage(error));
}

function isAbort(error: unknown): boolean {
  return error instanceof Error && error.name === "AbortError";
}
