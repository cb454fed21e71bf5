/**
 * Autolock on one manager: its key file is locked as the cluster's row says. With each new unlock key the log gets a
 * new data key and the node a new key of its own, for those of before may be known to who has the file and its old key.
 */
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { SerialQueue } from "../lib/serial-queue.ts";
import type { OpenedManager } from "./open-manager.ts";
import type { SwarmFiles } from "./swarm-state.ts";

/** Pause before a failed change is tried again, in ms. */
const againMs = 5_000;
/** Pause before the data key is changed again, in ms: its last change ends only when a snapshot covers what the old key sealed. */
const rotateAgainMs = 60_000;

export interface ManagerLockOptions {
  readonly keyFile: SwarmFiles["keyFile"];
  readonly opened: OpenedManager;
  /** Has this node get another certificate, for a new key. */
  readonly renew: () => void;
  readonly clock: Clock;
  readonly log: Log;
}

/** Follows the cluster's row until the returned function is called. */
export function keepManagerLock(options: ManagerLockOptions): () => Promise<void> {
  const { keyFile, opened, renew, clock, log } = options;
  const { store } = opened.manager;
  const work = new SerialQueue();
  let isOpen = true;
  let cancelRetry = (): void => {};

  async function settle(): Promise<void> {
    const [cluster] = store.view().table("clusters").all();
    if (!isOpen || cluster === undefined) return;
    const changed = await keyFile.lockWith(cluster.unlockKey ?? null);
    if (changed)
      log.info({ locked: cluster.unlockKey != null }, "this manager's keys have another lock");
    if (!(await keyFile.isExposed())) return;
    if (changed) renew();
    await opened.rotateDataKey();
  }

  function settleSoon(): void {
    cancelRetry();
    work.run(settle).catch((error: unknown) => {
      const mustWait = error instanceof ShoalError && error.code === "failed-precondition";
      if (!mustWait) {
        log.warn({ error: errorMessage(error) }, "locking this manager's keys is tried again");
      }
      const pauseMs = mustWait ? rotateAgainMs : againMs;
      if (isOpen) cancelRetry = clock.wakeAt(after(clock.now(), pauseMs), settleSoon);
    });
  }

  const unwatch = store.watch(({ changes }) => {
    if (changes.some(({ table }) => table === "clusters")) settleSoon();
  });
  settleSoon();
  return async () => {
    isOpen = false;
    unwatch();
    cancelRetry();
    await work.run(async () => {});
  };
}
