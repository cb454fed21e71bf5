/**
 * Sends task statuses to the managers in batches, and resends them until the managers confirm that
 * they are stored.
 */
import { after, type Clock } from "../lib/clock.ts";
import type { TaskStatus } from "../model/task.ts";
import type { StatusReport } from "../wire/session.ts";
import {
  startBatchMs,
  statusBatchMs,
  statusesPerMessageMax,
  statusResendMs,
  statusResendMsMax,
  transientStatusMs,
} from "./limits.ts";

interface Entry {
  status: TaskStatus;
  /** The number of sends that no `status-stored` message has acknowledged yet. */
  inFlight: number;
  stored: boolean;
  /** The status that was sent in the last hello message. */
  sentInHello: TaskStatus | null;
}

export class StatusReports {
  readonly #clock: Clock;
  readonly #send: (updates: readonly StatusReport[]) => void;
  readonly #entries = new Map<string, Entry>();
  readonly #dueTaskIds = new Set<string>();
  /** The tasks whose latest status will probably be replaced before it is sent. */
  readonly #transientTaskIds = new Set<string>();
  #cancelFlush: (() => void) | null = null;
  #cancelStartFlush: (() => void) | null = null;
  #cancelTransientFlush: (() => void) | null = null;
  #cancelResend: (() => void) | null = null;
  #resendMs = statusResendMs;

  constructor(clock: Clock, send: (updates: readonly StatusReport[]) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Returns all statuses for a hello message, and marks them as sent. */
  snapshotForHello(): readonly StatusReport[] {
    this.#dueTaskIds.clear();
    this.#transientTaskIds.clear();
    for (const entry of this.#entries.values()) entry.sentInHello = entry.status;
    return [...this.#entries].map(([taskId, entry]) => ({ taskId, status: entry.status }));
  }

  get(taskId: string): TaskStatus | null {
    return this.#entries.get(taskId)?.status ?? null;
  }

  /** True if the managers have stored every status. */
  get areStored(): boolean {
    return [...this.#entries.values()].every(({ stored }) => stored);
  }

  /**
   * Restores a status that was saved before the daemon restarted. It is sent in the hello message.
   */
  restore(taskId: string, status: TaskStatus): void {
    this.#entries.set(taskId, { status, inFlight: 0, stored: false, sentInHello: null });
  }

  /**
   * Queues a status for sending. `isTransient` marks an intermediate state before `running`. Such a
   * status is sent only if it is still current after a delay, because each status causes a write on
   * every manager.
   */
  put(taskId: string, status: TaskStatus, isTransient = false): void {
    const existing = this.#entries.get(taskId);
    const { inFlight, sentInHello } = existing ?? { inFlight: 0, sentInHello: null };
    this.#entries.set(taskId, { status, inFlight, stored: false, sentInHello });
    if (isTransient) {
      this.#scheduleTransientFlush(taskId);
      return;
    }
    this.#transientTaskIds.delete(taskId);
    this.#dueTaskIds.add(taskId);
    // Each message causes a write on every manager, which competes with the remaining starts.
    if (status.state === "running" && status.error === null && this.#transientTaskIds.size > 0) {
      this.#cancelStartFlush ??= this.#clock.wakeAt(after(this.#clock.now(), startBatchMs), () =>
        this.#flush(),
      );
      return;
    }
    this.#cancelFlush ??= this.#clock.wakeAt(after(this.#clock.now(), statusBatchMs), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  /** Sends the statuses that are waiting for their delay. */
  sendAll(): void {
    for (const id of this.#transientTaskIds) this.#dueTaskIds.add(id);
    if (this.#dueTaskIds.size > 0) this.#flush();
  }

  /**
   * Call this when a new session starts. Messages from earlier sessions may be lost, but the hello
   * message has resent every status.
   */
  onSessionStarted(): void {
    this.#resendMs = statusResendMs;
    for (const [taskId, entry] of this.#entries) {
      entry.inFlight = entry.stored ? 0 : 1;
      // The status changed between the hello and welcome messages, when sends are dropped.
      if (entry.sentInHello !== entry.status) this.#dueTaskIds.add(taskId);
    }
    if (this.#dueTaskIds.size > 0) this.#flush();
    else this.#scheduleResend();
  }

  /**
   * Records that the managers stored a status for each of these tasks. A task's latest status
   * counts as stored only after all sends for the task are acknowledged.
   */
  stored(taskIds: readonly string[]): void {
    for (const taskId of taskIds) {
      const entry = this.#entries.get(taskId);
      if (entry === undefined || entry.inFlight === 0) continue;
      entry.inFlight--;
      const isUnsent = this.#dueTaskIds.has(taskId) || this.#transientTaskIds.has(taskId);
      if (entry.inFlight === 0 && !isUnsent) entry.stored = true;
    }
  }

  forget(taskId: string): void {
    this.#entries.delete(taskId);
    this.#dueTaskIds.delete(taskId);
    this.#transientTaskIds.delete(taskId);
  }

  stop(): void {
    this.#cancelFlush?.();
    this.#cancelStartFlush?.();
    this.#cancelTransientFlush?.();
    this.#cancelResend?.();
  }

  #scheduleTransientFlush(taskId: string): void {
    this.#transientTaskIds.add(taskId);
    this.#cancelTransientFlush ??= this.#clock.wakeAt(
      after(this.#clock.now(), transientStatusMs),
      () => {
        this.#cancelTransientFlush = null;
        this.sendAll();
      },
    );
  }

  #flush(): void {
    this.#cancelStartFlush?.();
    this.#cancelStartFlush = null;
    const updates: StatusReport[] = [];
    for (const taskId of this.#dueTaskIds) {
      const entry = this.#entries.get(taskId);
      if (entry === undefined) continue;
      entry.inFlight++;
      this.#transientTaskIds.delete(taskId);
      updates.push({ taskId, status: entry.status });
    }
    this.#dueTaskIds.clear();
    for (let offset = 0; offset < updates.length; offset += statusesPerMessageMax) {
      this.#send(updates.slice(offset, offset + statusesPerMessageMax));
    }
    this.#scheduleResend();
  }

  /**
   * Starts the resend timer unless it is running. When it fires, every status that is not yet
   * stored is sent again.
   */
  #scheduleResend(): void {
    this.#cancelResend ??= this.#clock.wakeAt(after(this.#clock.now(), this.#resendMs), () => {
      this.#cancelResend = null;
      for (const [taskId, entry] of this.#entries) {
        if (entry.stored) continue;
        entry.inFlight = 0;
        this.#dueTaskIds.add(taskId);
      }
      const hasUnstored = this.#dueTaskIds.size > 0;
      this.#resendMs = hasUnstored
        ? Math.min(2 * this.#resendMs, statusResendMsMax)
        : statusResendMs;
      if (hasUnstored) this.#flush();
    });
  }
}
