/** When `swarm init` and `swarm join` may answer. */
import { after, type Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { Manager } from "../manager/manager.ts";
import type { AgentHandle } from "./agent-contract.ts";

/** How long init and join wait for the node to be working before they say so. */
const readyTimeoutMs = 20_000;

/** Waits until the cluster has on record that this node is ready, and, on a manager, until the cluster's state is here. */
export async function untilReady(
  agent: Pick<AgentHandle, "connected"> | null,
  manager: Manager | undefined,
  managers: readonly string[],
  clock: Clock,
  timeouts: Timeouts,
): Promise<void> {
  const waitMs = timeouts.scaled(readyTimeoutMs);
  const state =
    manager === undefined
      ? Promise.resolve()
      : new Promise<void>((resolve) => {
          const look = () => [...manager.store.view().table("clusters").all()].length > 0;
          if (look()) return resolve();
          const unwatch = manager.store.watch(() => {
            if (!look()) return;
            unwatch();
            resolve();
          });
        });
  let forget: () => void = () => {};
  const timeout = new Promise<never>((_, reject) => {
    forget = clock.wakeAt(after(clock.now(), waitMs), () =>
      reject(
        failure(
          "unavailable",
          `Timeout was reached before node joined: no manager answered at ${managers.join(", ")} in ${Math.round(waitMs / 1000)} s; check that TCP port 2377 is open between the nodes`,
        ),
      ),
    );
  });
  try {
    await Promise.race([Promise.all([agent?.connected, state]), timeout]);
  } finally {
    forget();
  }
}
