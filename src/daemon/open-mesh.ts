/** Connects a node's part of the mesh to its core, its networks and its cluster listener. */

import { openMeshHost } from "../features/mesh/node/adapters/host.ts";
import { firstPathsMsMax, tickMs } from "../features/mesh/node/limits.ts";
import { NodeMesh } from "../features/mesh/node/node-mesh.ts";
import { type Clock, sleep } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { AgentOptions } from "../membership/agent-contract.ts";
import type { Networks } from "../overlay-net/node/networks.ts";
import type { NodeNetworks } from "../overlay-net/node/node-networks.ts";
import type { NativeCore } from "../wire/native-core.ts";

export async function openMesh(
  { nodeId, meshFile, clusterAddress, listener }: AgentOptions,
  dependencies: {
    readonly native: NativeCore;
    readonly networks: NodeNetworks;
    readonly onStatus: () => void;
    readonly clock: Clock;
    readonly random: Random;
    readonly log: Log;
  },
): Promise<NodeMesh> {
  const log = dependencies.log.child({ part: "mesh" });
  const mesh = new NodeMesh({
    ...dependencies,
    nodeId,
    host: openMeshHost({ path: meshFile, clusterAddress, listener, log }),
    applyNetworks: () => dependencies.networks.applyPending(),
    log,
  });
  await mesh.load();
  return mesh;
}

/** Removes the mesh of a node that has stopped while it left its swarm. */
export async function removeLeftoverMesh(native: NativeCore, log: Log): Promise<void> {
  await native
    .call("mesh-remove", {})
    .catch((error: unknown) =>
      log.warn({ error: errorMessage(error) }, "removing the mesh failed"),
    );
}

/** Delays the tasks of a node that has just joined or booted, so that their first packets arrive. */
export function afterFirstPaths(networks: Networks, mesh: NodeMesh, clock: Clock): Networks {
  let firstPaths: Promise<void> | null = null;
  const waitForPaths = async () => {
    for (let waitedMs = 0; mesh.isSearching && waitedMs < firstPathsMsMax; waitedMs += tickMs / 5)
      await sleep(clock, tickMs / 5);
  };
  return {
    ...networks,
    async prepare(task) {
      firstPaths ??= waitForPaths();
      if (task.attachments.length > 0) await firstPaths;
      await networks.prepare(task);
    },
  };
}
