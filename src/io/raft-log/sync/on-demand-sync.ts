/**
 * Runs the sync thread only while it is worth its 9 MB: during many writes, or while the Node.js
 * thread pool is congested. Otherwise a sync runs in that pool.
 */
import { fdatasync, fdatasyncSync } from "node:fs";
import { access } from "node:fs/promises";
import { promisify } from "node:util";
import { createSyncPace } from "./sync-pace.ts";
import { type SyncThread, startSyncThread } from "./sync-thread.ts";

/** This many syncs within `busyWindowMs` start the thread, and keep it for `threadKeptMs`. */
export const busySyncsMin = 250;
const busyWindowMs = 5_000;
export const threadKeptMs = 60_000;
/** The pool counts as congested if a trivial operation takes this long. */
export const congestedMs = 20;

export interface OnDemandSyncOptions {
  readonly startThread: () => SyncThread;
  readonly syncInPool: (fd: number) => Promise<void>;
  /** Resolves when a thread of the pool was free. */
  readonly probePool: () => Promise<void>;
}

const defaults: OnDemandSyncOptions = {
  startThread: startSyncThread,
  syncInPool: promisify(fdatasync),
  probePool: () => access("/").catch(() => {}),
};

export class OnDemandSync implements SyncThread {
  readonly #options: OnDemandSyncOptions;
  readonly #pace = createSyncPace();
  #thread: SyncThread | null = null;
  #stopTimer: NodeJS.Timeout | undefined;
  #window = { endsAt: 0, syncs: 0 };
  #inFlight = 0;

  constructor(options: OnDemandSyncOptions = defaults) {
    this.#options = options;
  }

  sync(fd: number, mayBlock = false): Promise<void> {
    this.#count();
    this.#inFlight += 1;
    const synced = this.#thread?.sync(fd, mayBlock) ?? this.#syncWithoutThread(fd);
    const finish = (): void => {
      this.#inFlight -= 1;
    };
    synced.then(finish, finish);
    return synced;
  }

  canSyncInline(): boolean {
    if (this.#inFlight > 0) return false;
    return this.#thread?.canSyncInline() ?? this.#pace.allowsSyncOnLoop(performance.now());
  }

  syncNow(fd: number): void {
    if (this.#thread !== null) {
      this.#thread.syncNow(fd);
      return;
    }
    const startMs = performance.now();
    try {
      fdatasyncSync(fd);
    } finally {
      this.#pace.recordSync(startMs, performance.now(), true);
    }
  }

  async close(): Promise<void> {
    clearTimeout(this.#stopTimer);
    const thread = this.#thread;
    this.#thread = null;
    await thread?.close();
  }

  /**
   * The pool is probed first, because a sync cannot be moved once it is queued: a second sync of the
   * same file could succeed although the first one has consumed an error.
   */
  async #syncWithoutThread(fd: number): Promise<void> {
    if (!(await this.#isPoolFree())) return await this.#keepThread().sync(fd);
    const startMs = performance.now();
    try {
      await this.#options.syncInPool(fd);
    } finally {
      this.#pace.recordSync(startMs, performance.now(), false);
    }
  }

  #isPoolFree(): Promise<boolean> {
    return new Promise((resolve) => {
      // After a stall of the event loop, the result of the probe is read after the timers have run.
      const timer = setTimeout(() => setImmediate(resolve, false), congestedMs);
      void this.#options.probePool().then(() => {
        clearTimeout(timer);
        resolve(true);
      });
    });
  }

  #count(): void {
    const now = performance.now();
    if (now >= this.#window.endsAt) this.#window = { endsAt: now + busyWindowMs, syncs: 0 };
    if (++this.#window.syncs === busySyncsMin) this.#keepThread();
  }

  #keepThread(): SyncThread {
    clearTimeout(this.#stopTimer);
    this.#stopTimer = setTimeout(() => {
      if (this.#inFlight > 0) this.#keepThread();
      else void this.close();
    }, threadKeptMs).unref();
    this.#thread ??= this.#options.startThread();
    return this.#thread;
  }
}
