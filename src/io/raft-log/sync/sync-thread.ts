/**
 * Runs fdatasync on a dedicated thread. The four threads of the Node.js pool also serve DNS
 * lookups, compression and all other files, so a sync that is queued there takes ten times as long
 * (design/decisions/0007). The two threads signal each other through shared memory, because messages
 * would add up to 50% to the CPU cost of a sync.
 */
/// <reference lib="es2024.sharedmemory" />
import { fdatasyncSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import { Worker } from "node:worker_threads";
import { assert, present } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import { createSyncPace } from "./sync-pace.ts";

export interface SyncThread {
  /**
   * Resolves when everything written to `fd` so far is on the device, or rejects with the system
   * error.
   *
   * A caller with nothing else to do can set `mayBlock`. Its thread then sleeps until the sync
   * finishes, for at most `blockMsMax` and only if the previous sync was faster than that. Waiting
   * for a fast sync is cheaper than being notified.
   */
  sync(fd: number, mayBlock?: boolean): Promise<void>;
  /**
   * Returns true if `syncNow` may be called: no sync is in flight, and the device has been
   * consistently fast (see sync-pace.ts).
   */
  canSyncInline(): boolean;
  /** Syncs on the caller's thread. Throws the system's error. */
  syncNow(fd: number): void;
  /** Stops the thread. No method may be called afterwards. */
  close(): Promise<void>;
}

/**
 * The indexes of the shared cells: the wrapping counters of requested and completed syncs, the
 * request's file descriptor, and the resulting errno.
 */
export const syncCells = { requested: 0, completed: 1, fd: 2, errno: 3 } as const;
/**
 * The thread's source code. It is a string so that it works the same from the sources and from the
 * compiled bundle. The thread sleeps until a new sync is requested. Any error other than a system
 * error is thrown and terminates it.
 */
const threadSource = `
const { workerData: shared } = require("node:worker_threads");
const { fdatasyncSync } = require("node:fs");
const { requested, completed, fd, errno } = ${JSON.stringify(syncCells)};
for (let count = 0; ; ) {
  Atomics.wait(shared, requested, count);
  const next = Atomics.load(shared, requested);
  if (next === count) continue;
  count = next;
  let failed = 0;
  try { fdatasyncSync(Atomics.load(shared, fd)); } catch (error) {
    if (!(error.errno < 0)) throw error;
    failed = error.errno;
  }
  Atomics.store(shared, errno, failed);
  Atomics.store(shared, completed, count);
  Atomics.notify(shared, completed);
}`;
/** The longest that waiting for a sync may block the event loop. */
export const blockMsMax = 0.5;
/** The thread's heap limit. It stores no data, but Node.js itself needs 4 MB. */
const heapMb = 16;

interface SyncRequest {
  readonly fd: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** Allocates the memory that the two threads share. */
export function newSyncCells(): Int32Array {
  const cellCount = Object.keys(syncCells).length;
  return new Int32Array(new SharedArrayBuffer(cellCount * Int32Array.BYTES_PER_ELEMENT));
}

/** Starts the thread. It keeps the process alive only while a sync is in flight. */
export function startSyncThread(shared: Int32Array = newSyncCells()): SyncThread {
  return new FdatasyncThread(shared);
}

class FdatasyncThread implements SyncThread {
  readonly #shared: Int32Array;
  readonly #worker: Worker;
  /** The pending syncs in request order. The thread is working on the first one. */
  readonly #pending: SyncRequest[] = [];
  readonly #pace = createSyncPace();
  #requestCount = 0;
  #exitError: Error | null = null;
  #requestedAt = 0;
  /** The duration of the last sync. */
  #lastDurationMs = Number.POSITIVE_INFINITY;

  constructor(shared: Int32Array) {
    this.#shared = shared;
    this.#worker = new Worker(threadSource, {
      eval: true,
      stdout: false,
      workerData: shared,
      resourceLimits: {
        maxOldGenerationSizeMb: heapMb,
        maxYoungGenerationSizeMb: 1,
        stackSizeMb: 1,
      },
    });
    this.#worker.on("error", (error: Error) => this.#failAll(error));
    this.#worker.on("exit", () =>
      this.#failAll(failure("internal", "syncing the raft log: its thread has exited")),
    );
    this.#worker.unref();
  }

  sync(fd: number, mayBlock = false): Promise<void> {
    if (this.#exitError !== null) return Promise.reject(this.#exitError);
    const shouldBlock = mayBlock && this.#pending.length === 0 && this.#lastDurationMs < blockMsMax;
    if (shouldBlock && this.#requestAndBlock(fd)) {
      const error = this.#takeResult();
      return error === null ? Promise.resolve() : Promise.reject(error);
    }
    return new Promise((resolve, reject) => {
      this.#pending.push({ fd, resolve, reject });
      if (this.#pending.length > 1) return;
      this.#worker.ref();
      if (!shouldBlock) this.#request(fd);
    });
  }

  canSyncInline(): boolean {
    return (
      this.#exitError === null &&
      this.#pending.length === 0 &&
      this.#pace.allowsSyncOnLoop(performance.now())
    );
  }

  syncNow(fd: number): void {
    assert(
      this.#exitError === null && this.#pending.length === 0,
      "a synchronous sync runs only when no other is in flight",
    );
    const startMs = performance.now();
    try {
      fdatasyncSync(fd);
    } finally {
      this.#recordDuration(startMs, true);
    }
  }

  async close(): Promise<void> {
    await this.#worker.terminate();
  }

  #wakeThread(fd: number): void {
    this.#requestedAt = performance.now();
    this.#requestCount = (this.#requestCount + 1) | 0;
    Atomics.store(this.#shared, syncCells.fd, fd);
    Atomics.store(this.#shared, syncCells.requested, this.#requestCount);
    Atomics.notify(this.#shared, syncCells.requested);
  }

  #isCompleted(): boolean {
    return Atomics.load(this.#shared, syncCells.completed) === this.#requestCount;
  }

  /**
   * Waits asynchronously for the current sync to complete. Returns false if it has already
   * completed.
   */
  #waitAsync(): boolean {
    const result = Atomics.waitAsync(
      this.#shared,
      syncCells.completed,
      (this.#requestCount - 1) | 0,
    );
    if (result.async) void result.value.then(() => this.#onWakeUp());
    return result.async;
  }

  /**
   * Handles a wake-up. It may be a late notification for the previous sync, because the thread can
   * be preempted between storing a result and notifying.
   */
  #onWakeUp(): void {
    if (this.#exitError === null && (this.#isCompleted() || !this.#waitAsync()))
      this.#completeRequest();
  }

  #request(fd: number): void {
    this.#wakeThread(fd);
    // The sync may have completed already. The caller is still notified asynchronously.
    if (!this.#waitAsync()) queueMicrotask(() => this.#onWakeUp());
  }

  /**
   * Requests a sync and blocks briefly. Returns true if it completed in time, and otherwise
   * continues to wait asynchronously.
   */
  #requestAndBlock(fd: number): boolean {
    this.#wakeThread(fd);
    const previousCount = (this.#requestCount - 1) | 0;
    let remainingMs = blockMsMax;
    while (remainingMs > 0) {
      Atomics.wait(this.#shared, syncCells.completed, previousCount, remainingMs);
      if (this.#isCompleted()) return true;
      remainingMs = blockMsMax - (performance.now() - this.#requestedAt);
    }
    return !this.#waitAsync();
  }

  /** Returns the error of the sync that has just completed, or null if it succeeded. */
  #takeResult(): Error | null {
    this.#recordDuration(this.#requestedAt, false);
    const errno = Atomics.load(this.#shared, syncCells.errno);
    return errno === 0 ? null : systemError(errno);
  }

  #recordDuration(startMs: number, onLoop: boolean): void {
    const now = performance.now();
    this.#lastDurationMs = now - startMs;
    this.#pace.recordSync(startMs, now, onLoop);
  }

  #completeRequest(): void {
    assert(this.#isCompleted(), "the thread has completed the sync");
    const error = this.#takeResult();
    const { resolve, reject } = present(
      this.#pending.shift(),
      "the request for the completed sync",
    );
    const [next] = this.#pending;
    if (next === undefined) this.#worker.unref();
    else this.#request(next.fd);
    if (error === null) resolve();
    else reject(error);
  }

  #failAll(error: Error): void {
    this.#exitError ??= error;
    for (const { reject } of this.#pending.splice(0)) reject(this.#exitError);
  }
}

/** Builds an error in the format that Node.js uses for a failed system call. */
function systemError(errno: number): Error {
  const [code, description] = getSystemErrorMap().get(errno) ?? [
    `errno ${-errno}`,
    "unknown error",
  ];
  return Object.assign(new Error(`${code}: ${description}, fdatasync`), {
    code,
    errno,
    syscall: "fdatasync",
  });
}
