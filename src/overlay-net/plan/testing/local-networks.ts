/** A network of one node alone, for tests. */
import type { LocalNetwork } from "../local-network.ts";

export function aLocalNetwork(over: Partial<LocalNetwork> = {}): LocalNetwork {
  return {
    id: "bridge",
    name: "bridge",
    number: 0,
    bridgeName: over.number ? `br-${over.number}` : "docker0",
    subnet: "172.17.0.0/16",
    gateway: "172.17.0.1",
    addressRange: null,
    reservedAddresses: [],
    isStatic: false,
    portAddress: null,
    mtu: 1500,
    internal: false,
    isolated: false,
    ...over,
  };
}
