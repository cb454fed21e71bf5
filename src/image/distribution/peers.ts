/** Uses the managers of this node's swarm as image sources. */

import { requestImageHolders } from "../../io/cluster/client.ts";
import type { FindImage } from "../../io/cluster/image-names.ts";
import { systemClock } from "../../io/host/system-clock.ts";
import { abortable } from "../../lib/abortable.ts";
import { ShoalError } from "../../lib/errors.ts";
import { getPort } from "../../lib/host-port.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";
import type { PeerBlobs } from "../store/content/peer-blobs.ts";
import {
  findImageByName,
  findPeers,
  newestImage,
  type PeerOptions,
} from "../store/content/peer-images.ts";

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
 * Yields the managers that have the image, like `findPeers`, after the nodes in this node's zone that
 * have it too. An image that no manager has is left to its registry, which checks the credentials.
 */
export async function* findNearPeers(
  managers: PeerOptions,
  image: string,
  digest: string,
  signal: AbortSignal,
): ReturnType<typeof findPeers> {
  const findOn = (addresses: readonly string[]) =>
    findPeers({ ...managers, addresses: () => addresses }, digest, signal);
  let near: readonly string[] | null = null;
  for (const address of managers.addresses()) {
    for await (const found of findOn([address])) {
      if (near === null) {
        // This manager has just responded, so the request does not wait for one that is down.
        const request = requestImageHolders(address, managers.identity(), image, true);
        near = await abortable(request, signal).catch((error: unknown) => {
          if (!(error instanceof ShoalError)) throw error;
          return [];
        });
        if (!near.includes(address)) yield* findOn(near);
      }
      yield found;
    }
  }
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
