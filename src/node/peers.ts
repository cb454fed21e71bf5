/** The managers of this node's swarm as sources of images. */
import type { PeerBlobs } from "../io/content/peer-blobs.ts";
import { findNamed, newestOf, type PeerOptions } from "../io/content/peer-images.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { ShoalError } from "../lib/errors.ts";
import type { FindImage } from "./image-names.ts";
import type { SwarmNode } from "./swarm-node.ts";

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

/** The leader's search, on itself and on the other managers. Those that are down are left out: their tasks must start elsewhere at once. */
export function findOnManagers(swarm: () => SwarmNode, own: PeerBlobs): FindImage {
  const peers = managersAsPeers(swarm);
  const addresses = () =>
    [...swarm().manager().store.view().table("nodes").all()].flatMap(({ id, manager, state }) =>
      manager === null || state === "down" || id === swarm().state()?.nodeId
        ? []
        : [manager.address],
    );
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
