/**
 * Grants and expires the leases of exclusive tasks. Renewals are kept only in memory, so a new
 * leader assumes that every lease was renewed at its election.
 */
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { leaseDurationMs } from "../../model/exclusive.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import type { Store } from "../../store/types.ts";
import type { LeaseMessage } from "../../wire/session.ts";
import { markStopped, mayBeRunning } from "../common/exclusive.ts";
import { isLive } from "../common/slots.ts";
import { statusesPerMessageMax } from "./limits.ts";
import type { RowWriter } from "./row-writer.ts";

/** The leader waits this many times the lease, because the node's clock may run more slowly. */
const clockRateMargin = 1.1;
/** The additional time for the node to kill the task's processes. */
const killMarginMs = 2_000;
/** The interval between checks for expired leases. */
const expiryCheckMs = 250;
const expiredReason = "lease expired: the node did not renew it";

/** Returns how long after its last renewal a task's lease is certain to have expired, in ms. */
export function expiryWaitMs(task: Task): number {
  return (leaseDurationMs(task.serviceLabels) ?? 0) * clockRateMargin + killMarginMs;
}

export interface LeasesOptions {
  readonly store: Store;
  readonly writer: RowWriter;
  readonly clock: Clock;
  /**
   * Resolves once a majority has confirmed, after the call, that this manager is still the leader.
   */
  readonly confirmLeadership?: () => Promise<void>;
}

interface Request extends LeaseMessage {
  readonly respond: (granted: LeaseMessage) => void;
}

export class Leases {
  readonly #options: LeasesOptions;
  readonly #clock: Clock;
  /** When each task's lease was last renewed, or when this leader first saw the task. */
  readonly #renewedAt = new Map<string, InstantMs>();
  /** The tasks whose expiry is being stored. They are never renewed again. */
  readonly #expired = new Set<string>();
  /** The latest request of each node that waits for the next confirmation. */
  readonly #queued = new Map<string, Request>();
  #isConfirming = false;
  #cancelCheck: (() => void) | null = null;
  #stopped = false;

  constructor(options: LeasesOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Starts the periodic check if any task has a lease. Call it at the start and after each commit. */
  observe(): void {
    if (this.#cancelCheck === null && !this.#stopped) this.#check();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelCheck?.();
  }

  /** Handles a node's request. `respond` is not called if the leadership cannot be confirmed. */
  request(nodeId: string, { sentAtMs, taskIds }: LeaseMessage, respond: Request["respond"]): void {
    if (!Number.isFinite(sentAtMs) || !Array.isArray(taskIds)) return;
    this.#queued.set(nodeId, {
      sentAtMs,
      taskIds: taskIds.slice(0, statusesPerMessageMax),
      respond,
    });
    this.#confirmQueued();
  }

  #confirmQueued(): void {
    const { confirmLeadership } = this.#options;
    if (confirmLeadership === undefined || this.#stopped) return;
    if (this.#isConfirming || this.#queued.size === 0) return;
    this.#isConfirming = true;
    const requests = [...this.#queued];
    this.#queued.clear();
    const finish = (isConfirmed: boolean): void => {
      this.#isConfirming = false;
      // Without a confirmation the requests are dropped, and the nodes repeat them.
      if (isConfirmed && !this.#stopped) {
        for (const [nodeId, request] of requests) this.#grant(nodeId, request);
      }
      this.#confirmQueued();
    };
    confirmLeadership().then(
      () => finish(true),
      () => finish(false),
    );
  }

  #grant(nodeId: string, { sentAtMs, taskIds, respond }: Request): void {
    const tasks = this.#options.store.view().table("tasks");
    const granted = taskIds.filter((id) => {
      const task = tasks.get(id);
      return task?.nodeId === nodeId && this.#mayRun(task);
    });
    for (const id of granted) {
      if (this.#renewedAt.has(id)) this.#renewedAt.set(id, this.#clock.now());
    }
    if (granted.length > 0) respond({ sentAtMs, taskIds: granted });
  }

  #mayRun(task: Task): boolean {
    if (this.#expired.has(task.id)) return false;
    return mayBeRunning(task) && (isLive(task) || isSuspended(task));
  }

  #check(): void {
    this.#cancelCheck = null;
    const now = this.#clock.now();
    const leasedIds = new Set<string>();
    for (const task of this.#options.store.view().table("tasks").by("leased", "yes")) {
      leasedIds.add(task.id);
      const renewedAt = this.#renewedAt.get(task.id) ?? now;
      this.#renewedAt.set(task.id, renewedAt);
      if (now >= after(renewedAt, expiryWaitMs(task))) this.#expire(task.id);
    }
    for (const id of this.#renewedAt.keys()) if (!leasedIds.has(id)) this.#renewedAt.delete(id);
    if (leasedIds.size === 0) return;
    this.#cancelCheck = this.#clock.wakeAt(after(now, expiryCheckMs), () => this.#check());
  }

  #expire(taskId: string): void {
    if (this.#expired.has(taskId)) return;
    this.#expired.add(taskId);
    const { writer, clock } = this.#options;
    writer.write(
      `lease/${taskId}`,
      (view) => {
        const task = view.table("tasks").get(taskId);
        if (task === undefined || !mayBeRunning(task)) return null;
        return markStopped(task, expiredReason, clock.now());
      },
      () => this.#expired.delete(taskId),
    );
  }
}
