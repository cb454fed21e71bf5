/** Identifies Shoal's interfaces in the host's network namespace. */

import type { NetworkState } from "./plan.ts";
import type { MeshTunnels } from "./tunnels.ts";

/** Returns the sorted names of the host interfaces through which the packets of containers are forwarded. */
export function listHostInterfaces(
  { bridges, sandboxes }: NetworkState,
  mesh?: MeshTunnels,
): readonly string[] {
  const uplinks = [...sandboxes.values()].flatMap(({ uplink }) =>
    uplink === null || uplink.bridge !== undefined ? [] : [uplink.device],
  );
  return [...bridges.keys(), ...uplinks, ...(mesh?.localAddress ? [mesh.device] : [])].sort();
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
