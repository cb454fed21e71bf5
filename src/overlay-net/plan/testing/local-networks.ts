/** Creates a node-local network for tests. */
import type { LocalNetwork } from "../local-network.ts";

export function aLocalNetwork(overrides: Partial<LocalNetwork> = {}): LocalNetwork {
  return {
    id: "bridge",
    name: "bridge",
    number: 0,
    bridgeName: overrides.number ? `br-${overrides.number}` : "docker0",
    subnet: "172.17.0.0/16",
    gateway: "172.17.0.1",
    addressRange: null,
    reservedAddresses: [],
    isStatic: false,
    portAddress: null,
    mtu: 1500,
    internal: false,
    isolated: false,
    ...overrides,
  };
}
