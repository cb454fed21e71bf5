/** Waits until a node is ready, so that `swarm init` and `swarm join` can return. */

import { after, type Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import { getPort } from "../lib/host-port.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { Manager } from "../manager/manager.ts";
import { defaultClusterPort } from "../model/defaults.ts";
import type { AgentHandle } from "./agent-contract.ts";

/** How long init and join wait for the node to become ready before they report an error. */
const readyTimeoutMs = 20_000;

/**
 * Waits until the cluster has recorded this node as ready and, on a manager, until the cluster's
 * state has arrived.
 */
export async function waitUntilReady(
  agent: Pick<AgentHandle, "connected"> | null,
  manager: Manager | undefined,
  managers: readonly string[],
  clock: Clock,
  timeouts: Timeouts,
): Promise<void> {
  const waitMs = timeouts.scaled(readyTimeoutMs);
  const clusterLoaded =
    manager === undefined
      ? Promise.resolve()
      : new Promise<void>((resolve) => {
          const hasCluster = () => [...manager.store.view().table("clusters").all()].length > 0;
          if (hasCluster()) return resolve();
          const unwatch = manager.store.watch(() => {
            if (!hasCluster()) return;
            unwatch();
            resolve();
          });
        });
  let cancelTimeout: () => void = () => {};
  const timeout = new Promise<never>((_, reject) => {
    cancelTimeout = clock.wakeAt(after(clock.now(), waitMs), () =>
      reject(
        failure(
          "unavailable",
          `Timeout was reached before node joined: no manager answered at ${managers.join(", ")} in ${Math.round(waitMs / 1000)} s; check that TCP port ${getPort(managers[0] ?? "") ?? defaultClusterPort} is open between the nodes`,
        ),
      ),
    );
  });
  try {
    await Promise.race([Promise.all([agent?.connected, clusterLoaded]), timeout]);
  } finally {
    cancelTimeout();
  }
}
