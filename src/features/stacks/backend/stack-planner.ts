/**
 * Plans the dashboard's stack files on a worker thread. Parsing YAML takes about a second per
 * megabyte and cannot be time-sliced. A thread can also be terminated if it exceeds its time or
 * memory limit.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { type ErrorCode, failure } from "../../../lib/errors.ts";
import { stackPlanHeapBytesMax, stackPlansMax, stackPlanTimeoutMs } from "./limits.ts";

/** The thread's reply: the plan as JSON, or the reason why the stack file was rejected. */
export type PlannerReply =
  { readonly json: string } | { readonly code: ErrorCode; readonly message: string };

export class StackPlanner {
  #queueTail: Promise<unknown> = Promise.resolve();
  #pendingCount = 0;

  /**
   * Returns the plan for a request body as JSON. Plans run one at a time, and `signal` cancels this
   * one.
   */
  async plan(body: string, signal: AbortSignal): Promise<string> {
    if (this.#pendingCount >= stackPlansMax) {
      throw failure("unavailable", `${stackPlansMax} stack files are being read; try again`);
    }
    this.#pendingCount += 1;
    const planned = this.#queueTail.then(() => runThread(body, signal));
    this.#queueTail = planned.catch(() => {}).then(() => this.#pendingCount--);
    return await planned;
  }
}

async function runThread(body: string, signal: AbortSignal): Promise<string> {
  const canceledError = failure("unavailable", "reading the stack file: the request was canceled");
  if (signal.aborted) throw canceledError;
  const heapMiB = stackPlanHeapBytesMax / 2 ** 20;
  const worker = new Worker(threadScriptPath(), {
    workerData: body,
    resourceLimits: { maxOldGenerationSizeMb: heapMiB },
  });
  const limitError = (limit: string) =>
    failure(
      "invalid",
      `reading the stack file takes more than ${limit}; split it into several stacks`,
    );
  let timer: NodeJS.Timeout | undefined;
  try {
    return await new Promise<string>((resolve, reject) => {
      timer = setTimeout(
        () => reject(limitError(`${stackPlanTimeoutMs / 1_000} s`)),
        stackPlanTimeoutMs,
      );
      signal.addEventListener("abort", () => reject(canceledError), { once: true });
      worker.on("message", (reply: PlannerReply) =>
        "json" in reply ? resolve(reply.json) : reject(failure(reply.code, reply.message)),
      );
      worker.on("error", (error: NodeJS.ErrnoException) =>
        reject(
          error.code === "ERR_WORKER_OUT_OF_MEMORY"
            ? limitError(`${heapMiB} MiB of memory`)
            : error,
        ),
      );
    });
  } finally {
    clearTimeout(timer);
    await worker.terminate();
  }
}

/**
 * Returns the path of the thread's script, which is next to this file: `.js` in a checkout and a
 * `.cjs` bundle in a package.
 */
function threadScriptPath(): string {
  const path = join(import.meta.dirname, "stack-planner-thread");
  return existsSync(`${path}.cjs`) ? `${path}.cjs` : `${path}.js`;
}
