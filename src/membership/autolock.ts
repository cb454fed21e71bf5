/**
 * Implements autolock on one manager by keeping its key file locked with the cluster's unlock key.
 * Each new unlock key also rotates the log's data key and the node's private key, because the old
 * ones can be read from an old copy of the file.
 */
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { SerialQueue } from "../lib/serial-queue.ts";
import type { OpenedManager } from "./open-manager.ts";
import type { SwarmFiles } from "./swarm-state.ts";

/** The delay before a failed update is retried. */
const retryMs = 5_000;
/**
 * The delay before a data key rotation is retried. The previous rotation finishes only when a
 * snapshot covers the entries of the old key.
 */
const rotationRetryMs = 60_000;

export interface ManagerLockOptions {
  readonly keyFile: SwarmFiles["keyFile"];
  readonly opened: OpenedManager;
  /** Requests a new certificate and private key for this node. */
  readonly renew: () => void;
  readonly clock: Clock;
  readonly log: Log;
}

/** Watches the cluster's row and applies its unlock key, until the returned function is called. */
export function watchUnlockKey(options: ManagerLockOptions): () => Promise<void> {
  const { keyFile, opened, renew, clock, log } = options;
  const { store } = opened.manager;
  const queue = new SerialQueue();
  let isOpen = true;
  let cancelRetry = (): void => {};

  async function reconcile(): Promise<void> {
    const [cluster] = store.view().table("clusters").all();
    if (!isOpen || cluster === undefined) return;
    const changed = await keyFile.lockWith(cluster.unlockKey ?? null);
    if (changed)
      log.info(
        { locked: cluster.unlockKey != null },
        "the unlock key of this manager's key file has changed",
      );
    if (!(await keyFile.isExposed())) return;
    if (changed) renew();
    await opened.rotateDataKey();
  }

  function scheduleReconcile(): void {
    cancelRetry();
    queue.run(reconcile).catch((error: unknown) => {
      const mustWait = error instanceof ShoalError && error.code === "failed-precondition";
      if (!mustWait) {
        log.warn({ error: errorMessage(error) }, "failed to lock this manager's keys; retrying");
      }
      const delayMs = mustWait ? rotationRetryMs : retryMs;
      if (isOpen) cancelRetry = clock.wakeAt(after(clock.now(), delayMs), scheduleReconcile);
    });
  }

  const unwatch = store.watch(({ changes }) => {
    if (changes.some(({ table }) => table === "clusters")) scheduleReconcile();
  });
  scheduleReconcile();
  return async () => {
    isOpen = false;
    unwatch();
    cancelRetry();
    await queue.run(async () => {});
  };
}
