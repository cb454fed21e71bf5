/** The managers of this node's swarm as sources of images. */
import type { PeerOptions } from "../io/content/peer-images.ts";
import { systemClock } from "../io/host/system-clock.ts";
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
