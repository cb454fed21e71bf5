/** Waits for a task while its readiness is watched. */
import type { ReadinessProbe } from "../model/probes.ts";
import type { Executor, TaskExit } from "./executor.ts";

/**
 * Resolves when the task's container has exited. `onChange` receives null when the task becomes
 * ready, and otherwise the reason why it is not. If it returns true, the wait ends early with null.
 */
export async function waitWithReadiness(
  executor: Executor,
  taskId: string,
  probe: ReadinessProbe,
  onChange: (reason: string | null) => boolean,
  signal: AbortSignal,
): Promise<TaskExit | null> {
  const finished = new AbortController();
  const either = AbortSignal.any([signal, finished.signal]);
  try {
    return await new Promise((resolve, reject) => {
      executor.wait(taskId, either).then(resolve, reject);
      const listener = (reason: string | null) => onChange(reason) && resolve(null);
      executor.watchReadiness?.(taskId, probe, listener, either).catch(reject);
    });
  } finally {
    finished.abort();
  }
}
