/** Statuses on their way to the managers: gathered for a moment, sent again until they are stored. */
import { after, type Clock } from "../lib/clock.ts";
import type { TaskStatus } from "../model/task.ts";
import type { StatusReport } from "../wire/session.ts";
import {
  statusBatchMs,
  statusesPerMessageMax,
  statusResendMs,
  statusResendMsMax,
  transientStatusMs,
} from "./limits.ts";

interface Entry {
  status: TaskStatus;
  /** Sends that no `status-stored` answered yet. */
  inFlight: number;
  stored: boolean;
  /** The status that the last hello carried. */
  told: TaskStatus | null;
}

export class StatusReports {
  readonly #clock: Clock;
  readonly #send: (updates: readonly StatusReport[]) => void;
  readonly #entries = new Map<string, Entry>();
  readonly #due = new Set<string>();
  /** Tasks whose newest status will probably be replaced before it is sent. */
  readonly #passing = new Set<string>();
  #cancelFlush: (() => void) | null = null;
  #cancelPassing: (() => void) | null = null;
  #cancelResend: (() => void) | null = null;
  #resendMs = statusResendMs;

  constructor(clock: Clock, send: (updates: readonly StatusReport[]) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Every status that is held: what a hello carries. They count as sent. */
  all(): readonly StatusReport[] {
    this.#due.clear();
    this.#passing.clear();
    for (const entry of this.#entries.values()) entry.told = entry.status;
    return [...this.#entries].map(([taskId, entry]) => ({ taskId, status: entry.status }));
  }

  get(taskId: string): TaskStatus | null {
    return this.#entries.get(taskId)?.status ?? null;
  }

  /** True if the managers have stored every status. */
  get areStored(): boolean {
    return [...this.#entries.values()].every(({ stored }) => stored);
  }

  /** A status from before this process; it goes out with the hello. */
  restore(taskId: string, status: TaskStatus): void {
    this.#entries.set(taskId, { status, inFlight: 0, stored: false, told: null });
  }

  /** `isPassing`: a step on the way to running. It is sent only if it lasts, as each status is a write on every manager. */
  put(taskId: string, status: TaskStatus, isPassing = false): void {
    const known = this.#entries.get(taskId);
    const { inFlight, told } = known ?? { inFlight: 0, told: null };
    this.#entries.set(taskId, { status, inFlight, stored: false, told });
    if (isPassing) {
      this.#sendIfLasting(taskId);
      return;
    }
    this.#passing.delete(taskId);
    this.#due.add(taskId);
    this.#cancelFlush ??= this.#clock.wakeAt(after(this.#clock.now(), statusBatchMs), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  /** A new session began: what was sent in an older one may be lost, and the hello has told all. */
  restarted(): void {
    this.#resendMs = statusResendMs;
    for (const [taskId, entry] of this.#entries) {
      entry.inFlight = entry.stored ? 0 : 1;
      // Put between the hello and the welcome: what was sent then went nowhere.
      if (entry.told !== entry.status) this.#due.add(taskId);
    }
    if (this.#due.size > 0) this.#flush();
    else this.#resendLater();
  }

  /** The managers stored what they were sent of these tasks. An answer to an older send says nothing of a newer one. */
  stored(taskIds: readonly string[]): void {
    for (const taskId of taskIds) {
      const entry = this.#entries.get(taskId);
      if (entry === undefined || entry.inFlight === 0) continue;
      entry.inFlight--;
      const isUnsent = this.#due.has(taskId) || this.#passing.has(taskId);
      if (entry.inFlight === 0 && !isUnsent) entry.stored = true;
    }
  }

  forget(taskId: string): void {
    this.#entries.delete(taskId);
    this.#due.delete(taskId);
    this.#passing.delete(taskId);
  }

  stop(): void {
    this.#cancelFlush?.();
    this.#cancelPassing?.();
    this.#cancelResend?.();
  }

  #sendIfLasting(taskId: string): void {
    this.#passing.add(taskId);
    this.#cancelPassing ??= this.#clock.wakeAt(after(this.#clock.now(), transientStatusMs), () => {
      this.#cancelPassing = null;
      for (const id of this.#passing) this.#due.add(id);
      if (this.#due.size > 0) this.#flush();
    });
  }

  #flush(): void {
    const updates: StatusReport[] = [];
    for (const taskId of this.#due) {
      const entry = this.#entries.get(taskId);
      if (entry === undefined) continue;
      entry.inFlight++;
      this.#passing.delete(taskId);
      updates.push({ taskId, status: entry.status });
    }
    this.#due.clear();
    for (let at = 0; at < updates.length; at += statusesPerMessageMax) {
      this.#send(updates.slice(at, at + statusesPerMessageMax));
    }
    this.#resendLater();
  }

  /** One timer while anything is not stored: everything that still is not when it fires goes again. */
  #resendLater(): void {
    this.#cancelResend ??= this.#clock.wakeAt(after(this.#clock.now(), this.#resendMs), () => {
      this.#cancelResend = null;
      for (const [taskId, entry] of this.#entries) {
        if (entry.stored) continue;
        entry.inFlight = 0;
        this.#due.add(taskId);
      }
      const isOpen = this.#due.size > 0;
      this.#resendMs = isOpen ? Math.min(2 * this.#resendMs, statusResendMsMax) : statusResendMs;
      if (isOpen) this.#flush();
    });
  }
}
