/** Uses the managers of this node's swarm as image sources. */

import { requestImageHolders } from "../../io/cluster/client.ts";
import type { FindImage } from "../../io/cluster/image-names.ts";
import { systemClock } from "../../io/host/system-clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import { getPort } from "../../lib/host-port.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";
import type { PeerBlobs } from "../store/content/peer-blobs.ts";
import { findImageByName, newestImage, type PeerOptions } from "../store/content/peer-images.ts";

export function managersAsPeers(swarm: () => SwarmNode): PeerOptions {
  return {
    addresses: () =>
      swarm()
        .local()
        .managers.map(({ address }) => address)
        .filter((address) => address !== swarm().state()?.clusterAddress)
        .map((address) => dialAddress(swarm().state(), address)),
    identity: () => swarm().identity(),
    port: () => String(getPort(swarm().state()?.clusterAddress ?? "") ?? ""),
    clock: systemClock,
  };
}

/** Returns the other nodes that have run `image`, or null if the managers name none. */
export async function holdersAsPeers(
  swarm: () => SwarmNode,
  image: string,
): Promise<PeerOptions | null> {
  const holders = await swarm()
    .askManagers((address, identity) => requestImageHolders(address, identity, image))
    .catch((error: unknown) => {
      if (!(error instanceof ShoalError)) throw error;
      return null;
    });
  const others = (holders ?? []).filter((address) => address !== swarm().state()?.clusterAddress);
  return others.length === 0 ? null : { ...managersAsPeers(swarm), addresses: () => others };
}

/**
 * Creates the leader's image lookup, which searches its own store and those of the other managers.
 */
export function findOnManagers(swarm: () => SwarmNode, localBlobs: PeerBlobs): FindImage {
  const peers = managersAsPeers(swarm);
  const addresses = () =>
    managersToQuery(
      swarm().manager().store.view().table("nodes").all(),
      swarm().state()?.nodeId,
    ).map((address) => dialAddress(swarm().state(), address));
  return async (name, platform, signal) => {
    const localResult = localBlobs.findByName(name, platform).catch((error: unknown) => {
      if (!(error instanceof ShoalError)) throw error;
      return null;
    });
    return newestImage(
      await Promise.all([
        localResult,
        findImageByName({ ...peers, addresses }, name, platform, signal),
      ]),
    );
  };
}

/**
 * Returns the addresses of the other managers. Managers that are down are skipped, so that
 * rescheduling their tasks does not wait for a timeout.
 */
export function managersToQuery(
  nodes: Iterable<Pick<Node, "id" | "manager" | "state">>,
  ownId: string | undefined,
): string[] {
  return [...nodes].flatMap(({ id, manager, state }) =>
    manager === null || state === "down" || id === ownId ? [] : [manager.address],
  );
}
