/** Runs scans in a thread, which starts with the first search and ends when it is idle. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { errorMessage } from "../../../../lib/errors.ts";
import type { ScanRequest } from "./scan.ts";
import type { ScanCommand, ScanStep } from "./scan-server.ts";

const idleMsMax = 30_000;
const heapMibMax = 512;

export interface ScanThread {
  post(command: ScanCommand): void;
  stop(): void;
}
export type StartScanThread = (
  onStep: (id: number, step: ScanStep) => void,
  onFailure: (reason: string) => void,
) => ScanThread;

export class Scanner {
  readonly #start: StartScanThread;
  /** The scans of the current thread, and how to pass each its next step. */
  readonly #scans = new Map<number, (step: ScanStep) => void>();
  #thread: ScanThread | null = null;
  #idleTimer: NodeJS.Timeout | undefined;
  #lastId = 0;

  constructor(start: StartScanThread = startThread) {
    this.#start = start;
  }

  /** The last step is `finished` or `failed`. */
  async *scan(request: ScanRequest, signal: AbortSignal): AsyncGenerator<ScanStep> {
    clearTimeout(this.#idleTimer);
    this.#thread ??= this.#start(
      (id, step) => this.#scans.get(id)?.(step),
      (reason) => this.close(reason),
    );
    const [id, thread] = [++this.#lastId, this.#thread];
    const cancel = () => this.#scans.get(id)?.({ kind: "failed", reason: "the search has ended" });
    signal.addEventListener("abort", cancel);
    try {
      for (let isFirst = true; !signal.aborted && thread === this.#thread; isFirst = false) {
        const step = await new Promise<ScanStep>((resolve) => {
          this.#scans.set(id, resolve);
          thread.post({ kind: "next", id, request: isFirst ? request : null });
        });
        yield step;
        if (step.kind !== "lines") return;
      }
      yield { kind: "failed", reason: "the search was interrupted" };
    } finally {
      signal.removeEventListener("abort", cancel);
      thread.post({ kind: "close", id });
      this.#scans.delete(id);
      clearTimeout(this.#idleTimer);
      if (this.#scans.size === 0)
        this.#idleTimer = setTimeout(() => this.close(), idleMsMax).unref();
    }
  }

  close(reason = "the daemon is stopping"): void {
    this.#thread?.stop();
    this.#thread = null;
    for (const resolve of this.#scans.values()) resolve({ kind: "failed", reason });
  }
}

const startThread: StartScanThread = (onStep, onFailure) => {
  // The script is next to this file: `.js` in a checkout and a `.cjs` bundle in a package.
  const path = join(import.meta.dirname, "log-scan-thread");
  const worker = new Worker(existsSync(`${path}.cjs`) ? `${path}.cjs` : `${path}.js`, {
    resourceLimits: { maxOldGenerationSizeMb: heapMibMax },
  });
  worker.on("message", ({ id, step }: { id: number; step: ScanStep }) => onStep(id, step));
  worker.on("error", (error) => onFailure(`the search failed: ${errorMessage(error)}`));
  return { post: (command) => worker.postMessage(command), stop: () => void worker.terminate() };
};
