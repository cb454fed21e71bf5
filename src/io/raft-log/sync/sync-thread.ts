/**
 * fdatasync on a thread of its own. Node's pool of four threads also serves name look-ups, compression and every other
 * file: a sync that waits there for its turn waits ten times as long (docs/decisions/0007). The two threads wake each
 * other through shared memory: messages both ways cost up to half as much CPU again as the sync itself.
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
   * Resolves when everything written to `fd` so far is on the device. Rejects with the system's error. With `patient`,
   * for who has nothing else to do meanwhile, the caller's thread sleeps until it is over, but at most patienceMs and
   * only when the sync before took less: one that is quick is cheaper waited for than told of.
   */
  sync(fd: number, patient?: boolean): Promise<void>;
  /** Whether syncNow() may be called: no sync is under way, and the device is steadily quick (sync-pace.ts). */
  isQuick(): boolean;
  /** Syncs on the caller's thread. Throws the system's error. */
  syncNow(fd: number): void;
  /** Ends the thread; nothing is asked of it afterwards. */
  close(): Promise<void>;
}

/** Layout of the shared numbers: counts of syncs requested and answered (they wrap), then the request, then the answer. */
export const syncCells = { asked: 0, answered: 1, fd: 2, errno: 3 } as const;
/**
 * The thread's program. It is text so that it runs alike from the sources and from their compiled form. It sleeps until
 * more is asked than it has answered. An error that is not the system's is thrown, which ends the thread.
 */
const program = `
const { workerData: shared } = require("node:worker_threads");
const { fdatasyncSync } = require("node:fs");
const { asked, answered, fd, errno } = ${JSON.stringify(syncCells)};
for (let count = 0; ; ) {
  Atomics.wait(shared, asked, count);
  const next = Atomics.load(shared, asked);
  if (next === count) continue;
  count = next;
  let failed = 0;
  try { fdatasyncSync(Atomics.load(shared, fd)); } catch (error) {
    if (!(error.errno < 0)) throw error;
    failed = error.errno;
  }
  Atomics.store(shared, errno, failed);
  Atomics.store(shared, answered, count);
  Atomics.notify(shared, answered);
}`;
/** Longest time in ms that a sync may block the event loop. */
export const patienceMs = 0.5;
/** Megabytes of heap that the thread may have: it holds nothing, but Node itself takes 4 there. */
const heapMb = 16;

interface Asked {
  readonly fd: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** The numbers that the two threads share. */
export function newSyncCells(): Int32Array {
  const numbers = Object.keys(syncCells).length;
  return new Int32Array(new SharedArrayBuffer(numbers * Int32Array.BYTES_PER_ELEMENT));
}

/** Starts the thread. It keeps the process alive only while a sync is under way. */
export function startSyncThread(shared: Int32Array = newSyncCells()): SyncThread {
  return new FdatasyncThread(shared);
}

class FdatasyncThread implements SyncThread {
  readonly #shared: Int32Array;
  readonly #worker: Worker;
  /** In the order they were asked for; the thread has the first one. */
  readonly #waiting: Asked[] = [];
  readonly #pace = createSyncPace();
  #count = 0;
  #ended: Error | null = null;
  #askedAt = 0;
  /** How long the last sync took, in ms. */
  #lastMs = Number.POSITIVE_INFINITY;

  constructor(shared: Int32Array) {
    this.#shared = shared;
    this.#worker = new Worker(program, {
      eval: true,
      stdout: false,
      workerData: shared,
      resourceLimits: {
        maxOldGenerationSizeMb: heapMb,
        maxYoungGenerationSizeMb: 1,
        stackSizeMb: 1,
      },
    });
    this.#worker.on("error", (error) => this.#end(error));
    this.#worker.on("exit", () =>
      this.#end(failure("internal", "syncing the raft log: its thread has ended")),
    );
    this.#worker.unref();
  }

  sync(fd: number, patient = false): Promise<void> {
    if (this.#ended !== null) return Promise.reject(this.#ended);
    const wait = patient && this.#waiting.length === 0 && this.#lastMs < patienceMs;
    if (wait && this.#askAndWait(fd)) {
      const error = this.#takeAnswer();
      return error === null ? Promise.resolve() : Promise.reject(error);
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ fd, resolve, reject });
      if (this.#waiting.length > 1) return;
      this.#worker.ref();
      if (!wait) this.#ask(fd);
    });
  }

  isQuick(): boolean {
    return (
      this.#ended === null && this.#waiting.length === 0 && this.#pace.trusts(performance.now())
    );
  }

  syncNow(fd: number): void {
    assert(
      this.#ended === null && this.#waiting.length === 0,
      "a sync is done at once when none is under way",
    );
    const beganMs = performance.now();
    try {
      fdatasyncSync(fd);
    } finally {
      this.#took(beganMs, true);
    }
  }

  async close(): Promise<void> {
    await this.#worker.terminate();
  }

  #wakeThread(fd: number): void {
    this.#askedAt = performance.now();
    this.#count = (this.#count + 1) | 0;
    Atomics.store(this.#shared, syncCells.fd, fd);
    Atomics.store(this.#shared, syncCells.asked, this.#count);
    Atomics.notify(this.#shared, syncCells.asked);
  }

  #isAnswered(): boolean {
    return Atomics.load(this.#shared, syncCells.answered) === this.#count;
  }

  /** Hears of the answer to the sync under way; false when it is there already. */
  #listen(): boolean {
    const answer = Atomics.waitAsync(this.#shared, syncCells.answered, (this.#count - 1) | 0);
    if (answer.async) void answer.value.then(() => this.#heard());
    return answer.async;
  }

  /** Somebody was woken; by the answer, or late, by the one before: the thread may be held up between answer and waking. */
  #heard(): void {
    if (this.#ended === null && (this.#isAnswered() || !this.#listen())) this.#answered();
  }

  #ask(fd: number): void {
    this.#wakeThread(fd);
    // It may be that quick: who asks is told later all the same.
    if (!this.#listen()) queueMicrotask(() => this.#heard());
  }

  /** True when it was answered in time; else its answer is listened for. */
  #askAndWait(fd: number): boolean {
    this.#wakeThread(fd);
    const before = (this.#count - 1) | 0;
    let leftMs = patienceMs;
    while (leftMs > 0) {
      Atomics.wait(this.#shared, syncCells.answered, before, leftMs);
      if (this.#isAnswered()) return true;
      leftMs = patienceMs - (performance.now() - this.#askedAt);
    }
    return !this.#listen();
  }

  /** The error of the sync that was just answered; null when there was none. */
  #takeAnswer(): Error | null {
    this.#took(this.#askedAt, false);
    const errno = Atomics.load(this.#shared, syncCells.errno);
    return errno === 0 ? null : systemError(errno);
  }

  #took(beganMs: number, onLoop: boolean): void {
    const now = performance.now();
    this.#lastMs = now - beganMs;
    this.#pace.took(beganMs, now, onLoop);
  }

  #answered(): void {
    assert(this.#isAnswered(), "a sync is over when the thread says so");
    const error = this.#takeAnswer();
    const { resolve, reject } = present(this.#waiting.shift(), "someone who waits for this sync");
    const [next] = this.#waiting;
    if (next === undefined) this.#worker.unref();
    else this.#ask(next.fd);
    if (error === null) resolve();
    else reject(error);
  }

  #end(error: Error): void {
    this.#ended ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(this.#ended);
  }
}

/** As Node makes it of a failed call. */
function systemError(errno: number): Error {
  const [code, words] = getSystemErrorMap().get(errno) ?? [`errno ${-errno}`, "unknown error"];
  return Object.assign(new Error(`${code}: ${words}, fdatasync`), {
    code,
    errno,
    syscall: "fdatasync",
  });
}
