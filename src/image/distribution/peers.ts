/** The managers of this node's swarm as sources of images. */

import { systemClock } from "../../io/host/system-clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";
import type { FindImage } from "../store/content/image-names.ts";
import type { PeerBlobs } from "../store/content/peer-blobs.ts";
import { findNamed, newestOf, type PeerOptions } from "../store/content/peer-images.ts";

export function managersAsPeers(swarm: () => SwarmNode): PeerOptions {
  return {
    addresses: () =>
      swarm()
        .local()
        .managers.map(({ address }) => address)
        .filter((address) => address !== swarm().state()?.clusterAddress),
    identity: () => swarm().identity(),
    port: () => swarm().state()?.clusterAddress.split(":").at(-1) ?? "",
    clock: systemClock,
  };
}

/** The leader's search, on itself and on the other managers. */
export function findOnManagers(swarm: () => SwarmNode, own: PeerBlobs): FindImage {
  const peers = managersAsPeers(swarm);
  const addresses = () =>
    managersToAsk(swarm().manager().store.view().table("nodes").all(), swarm().state()?.nodeId);
  return async (name, platform, signal) => {
    const here = own.named(name, platform).catch((error: unknown) => {
      if (!(error instanceof ShoalError)) throw error;
      return null;
    });
    return newestOf(
      await Promise.all([here, findNamed({ ...peers, addresses }, name, platform, signal)]),
    );
  };
}

/** Addresses of the other managers. One that is down is left out: its tasks must not wait for it before they start elsewhere. */
export function managersToAsk(
  nodes: Iterable<Pick<Node, "id" | "manager" | "state">>,
  ownId: string | undefined,
): string[] {
  return [...nodes].flatMap(({ id, manager, state }) =>
    manager === null || state === "down" || id === ownId ? [] : [manager.address],
  );
}
