/** Identifies Shoal's interfaces in the host's network namespace. */

import type { ExternalEndpoint } from "../../wire/native-firewall.ts";
import type { NetworkState } from "./plan.ts";
import type { MeshTunnels } from "./tunnels.ts";

export function endpointKey({ address, bridge }: ExternalEndpoint): string {
  return `${bridge} ${address}`;
}

/**
 * Returns the sorted names of the host interfaces through which the packets of containers are
 * forwarded. The operator's bridges are represented by the `endpointKey` of each container.
 */
export function listHostInterfaces(
  { bridges, sandboxes }: NetworkState,
  mesh?: MeshTunnels,
): readonly string[] {
  const uplinks = [...sandboxes.values()].flatMap(({ uplink }) =>
    uplink === null || uplink.bridge !== undefined ? [] : [uplink.device],
  );
  const bridged = [...bridges.values()].flatMap(({ device: bridge, external, ports }) =>
    external
      ? ports.map(({ address }) => endpointKey({ bridge, address: address.replace(/\/.*/, "") }))
      : bridge,
  );
  return [...bridged, ...uplinks, ...(mesh?.localAddress ? [mesh.device] : [])].sort();
}

/** Returns true if the host must forward IPv6 packets. */
export function forwardsIpv6({ bridges, sandboxes }: NetworkState): boolean {
  return (
    [...bridges.values()].some(({ settings }) => settings.ipv6 && settings.mode !== "internal") ||
    [...sandboxes.values()].some(({ ipv6, uplink }) => ipv6 && uplink)
  );
}

/** Returns true for the default name of a sandbox's uplink. */
export function isUplinkName(device: string): boolean {
  return /^shoal(?:-local\d*|[\da-f]{6})$/.test(device);
}
