/**
 * Stubs for a machine without a kernel or disk. Containers start immediately and run until they are
 * stopped.
 */

import { systemClock } from "../../src/io/host/system-clock.ts";
import { defaultDataPathPort } from "../../src/model/defaults.ts";
import { taskContainerId } from "../../src/model/task-container-id.ts";
import { type Networks, noNetworking } from "../../src/overlay-net/node/networks.ts";
import type { Executor } from "../../src/worker/executor.ts";
import type { WorkerDb } from "../../src/worker/worker-db.ts";

const done = (): Promise<void> => Promise.resolve();
const ignore = (): void => {};

/** Returns an executor that only records the IDs of the tasks that it starts. */
export function emptyExecutor(started: Set<string>): Executor {
  return {
    fetch: done,
    prepare: done,
    create: async ({ id }) => ({ containerId: taskContainerId(id), hasEnded: false }),
    async start(taskId) {
      started.add(taskId);
      return { containerId: taskContainerId(taskId), pid: 1 };
    },
    waitUntilHealthy: async () => true,
    wait: (_taskId, signal) =>
      new Promise((_resolve, reject) => {
        signal.throwIfAborted();
        signal.addEventListener("abort", () => reject(signal.reason), { once: true });
      }),
    async shutdown() {
      const finishedAt = systemClock.now();
      return { exitCode: 0, known: true, oomKilled: false, finishedAt, error: "" };
    },
    remove: done,
    onAvailable: () => ignore,
    list: async () => [],
  };
}

export function emptyNetworks(): Networks {
  let applied: (revision: number) => void = ignore;
  return {
    adopt: ignore,
    start: ignore,
    stop: ignore,
    assign: ({ revision }) => applied(revision),
    prepare: done,
    connect: async () => noNetworking,
    attach: done,
    release: ignore,
    onApplied(listener) {
      applied = listener;
    },
  };
}

export const emptyDb: WorkerDb = {
  load: async () => ({
    revision: 0,
    dataPathPort: defaultDataPathPort,
    tasks: [],
    statuses: [],
    networks: [],
    peers: [],
    endpoints: [],
  }),
  saveAssignment: done,
  saveDataPathPort: done,
  saveStatus: done,
  forgetTask: done,
  close: done,
};
