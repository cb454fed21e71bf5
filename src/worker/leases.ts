/**
 * Requests the leader's permission to run exclusive tasks. A task with `shoal.exclusive=wait` needs
 * it once, before it starts. A task with a lease needs it continuously, and each grant is passed to
 * the container's monitor as a deadline.
 */
import { after, type Clock, monotonic, nsPerMs } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { defaultStopGraceNs } from "../model/defaults.ts";
import { leaseDurationMs } from "../model/exclusive.ts";
import { isTerminal, type TaskState } from "../model/task-state.ts";
import type { AssignedTask, LeaseMessage, ToManager } from "../wire/session.ts";
import type { Executor, LeaseEnforcer } from "./executor.ts";

/** The interval between requests. */
const renewIntervalMs = 1_000;
/** The stop grace period of an expiring lease is at most the lease divided by this number. */
const graceDivisor = 3;

/** The part of a task's runner that determines whether its lease is renewed. */
interface LeaseHolder {
  readonly task: AssignedTask;
  readonly status: { readonly state: TaskState };
}

export interface TaskLeasesOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly executor: Pick<Executor, "leases" | "list">;
}

export class TaskLeases {
  readonly #options: TaskLeasesOptions;
  readonly #runners: ReadonlyMap<string, LeaseHolder>;
  readonly #sendToLeader: (message: ToManager) => void;
  readonly #clock: Clock;
  /** The callbacks of the tasks that wait for permission to start, by task ID. */
  readonly #waiting = new Map<string, (sentAtMs: number) => void>();
  #cancelTimer: (() => void) | null = null;
  #stopped = false;

  constructor(
    options: TaskLeasesOptions,
    runners: ReadonlyMap<string, LeaseHolder>,
    send: (message: ToManager) => void,
  ) {
    this.#runners = runners;
    this.#sendToLeader = send;
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Starts the periodic renewal if the task has a lease. Call it when its runner is created. */
  track(task: AssignedTask): void {
    if (leaseDurationMs(task.serviceLabels) !== null) this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTimer?.();
  }

  /**
   * Waits for the leader's permission to start the task. Resolves to a function that sets the first
   * deadline, which must be called between the creation and the start of the container.
   */
  async acquire(task: AssignedTask, signal: AbortSignal): Promise<() => Promise<void>> {
    // After a restart, the exit of a container must be reported without waiting for a manager.
    const containers = await this.#options.executor.list();
    if (containers.some(({ taskId, state }) => taskId === task.id && state === "exited")) {
      return () => Promise.reject(failure("conflict", `task ${task.id} has already run`));
    }
    // Reject the task now if this node cannot enforce a deadline.
    if (leaseDurationMs(task.serviceLabels) !== null) await this.#enforcer().now();
    signal.throwIfAborted();
    const sentAtMs = await new Promise<number>((resolve, reject) => {
      this.#waiting.set(task.id, resolve);
      signal.addEventListener("abort", () => reject(signal.reason), { once: true });
      this.request();
    }).finally(() => this.#waiting.delete(task.id));
    return () => this.#setDeadline(task, sentAtMs);
  }

  /** Sends a request for all tasks that need one. Call it when a session starts. */
  request(): void {
    const leasedIds = [...this.#runners.values()]
      .filter(
        ({ task, status }) =>
          leaseDurationMs(task.serviceLabels) !== null && !isTerminal(status.state),
      )
      .map(({ task }) => task.id);
    const taskIds = [...new Set([...leasedIds, ...this.#waiting.keys()])];
    if (taskIds.length === 0 || this.#stopped) return;
    this.#schedule();
    this.#send(taskIds, leasedIds.length > 0).catch((error: unknown) =>
      this.#options.log.warn({ error: errorMessage(error) }, "requesting leases failed"),
    );
  }

  /** Handles the leader's response. */
  onGranted({ sentAtMs, taskIds }: LeaseMessage): void {
    for (const id of taskIds) {
      this.#waiting.get(id)?.(sentAtMs);
      const runner = this.#runners.get(id);
      const state = runner?.status.state;
      if (runner === undefined || (state !== "starting" && state !== "running")) continue;
      // The container may not exist yet, or may have exited. The runner handles both cases.
      this.#setDeadline(runner.task, sentAtMs).catch((error: unknown) =>
        this.#options.log.debug({ task: id, error: errorMessage(error) }, "lease not renewed"),
      );
    }
  }

  async #send(taskIds: readonly string[], needsTime: boolean): Promise<void> {
    // A lease counts from the request, because the response can be delayed for any length of time.
    const sentAtMs = needsTime ? await this.#enforcer().now() : 0;
    this.#sendToLeader({ kind: "lease-request", sentAtMs, taskIds });
  }

  async #setDeadline(task: AssignedTask, sentAtMs: number): Promise<void> {
    const leaseMs = leaseDurationMs(task.serviceLabels);
    if (leaseMs === null) return;
    const stopGraceMs = (task.spec.container.stopGraceNs ?? defaultStopGraceNs) / nsPerMs;
    const graceMs = Math.min(stopGraceMs, leaseMs / graceDivisor);
    await this.#enforcer().renew(task.id, sentAtMs + leaseMs, graceMs);
  }

  #schedule(): void {
    if (this.#cancelTimer !== null || this.#stopped) return;
    this.#cancelTimer = this.#clock.wakeAt(after(this.#clock.now(), renewIntervalMs), () => {
      this.#cancelTimer = null;
      this.request();
    });
  }

  #enforcer(): LeaseEnforcer {
    const { leases } = this.#options.executor;
    if (leases === undefined)
      throw failure("failed-precondition", "this node cannot enforce the lease of a task");
    return leases;
  }
}
