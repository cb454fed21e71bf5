/** Decides between which addresses the VXLAN packets of a node travel. */

import { type MeshPhase, sendsInMesh } from "../../model/mesh.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import { isTunnelAddress } from "./addresses.ts";

export interface MeshTunnels {
  readonly phase: MeshPhase;
  readonly device: string;
  /** Null while the node has no interface, and so must not send. */
  readonly localAddress: string | null;
  /** The mesh addresses, by node ID. */
  readonly addresses: ReadonlyMap<string, string>;
  /** The IDs of the nodes to which this node has no path. */
  readonly unreachable: ReadonlySet<string>;
}

export interface Tunnels {
  /** The source address. With 0.0.0.0, the kernel chooses it. */
  readonly local: string;
  /** Returns the address of the peer's node, or undefined if nothing may be sent to it. */
  remoteOf(peer: NetworkPeer): string | undefined;
  /** False if the mesh encrypts all packets, so that encrypted networks need no IPsec. */
  readonly needsIpsec: boolean;
}

const anyAddress = "0.0.0.0";

export function planTunnels(input: {
  readonly localAddress: string;
  readonly isExternal?: boolean;
  readonly mesh?: MeshTunnels;
}): Tunnels {
  const { localAddress, isExternal, mesh } = input;
  if (mesh !== undefined && sendsInMesh(mesh.phase)) {
    return {
      local: mesh.localAddress ?? anyAddress,
      remoteOf: ({ nodeId }) =>
        mesh.localAddress === null ? undefined : mesh.addresses.get(nodeId),
      needsIpsec: mesh.phase !== "on",
    };
  }
  // A node with only IPv6 can join while the mesh is being switched on.
  return {
    local: isExternal || !isTunnelAddress(localAddress) ? anyAddress : localAddress,
    remoteOf: ({ nodeAddress }) => (isTunnelAddress(nodeAddress) ? nodeAddress : undefined),
    needsIpsec: true,
  };
}
