/** The messages about the mesh in a node's session. Earlier releases ignore them. */
import type { MeshPhase } from "../model/mesh.ts";

export interface MeshPeer {
  readonly nodeId: string;
  readonly name: string;
  readonly address: string;
  readonly key: string;
  /** The node's number among the relays, or 0. */
  readonly relay: number;
  /** The endpoints that the node reports. */
  readonly endpoints: readonly string[];
  /** Other endpoints from which relays receive its packets, because it is behind NAT. */
  readonly seenAt: readonly string[];
  /** False while it has no session or has reported that it is cut off, which explains a missing path. */
  readonly isReady: boolean;
}

/** `peers` includes the node itself, once the leader has given it an address. */
export interface MeshAssignment {
  readonly phase: MeshPhase;
  readonly peers: readonly MeshPeer[];
}

export interface MeshPath {
  readonly nodeId: string;
  /** The relay's number, 0 for the direct path, or null if no path works. */
  readonly relay: number | null;
  readonly endpoint: string | null;
  readonly roundTripMs: number | null;
  readonly mtu: number | null;
  readonly sentBytes: number;
}

export interface MeshReport {
  /** Null while the node has no interface. */
  readonly isKernel: boolean | null;
  readonly problem: string | null;
  readonly paths: readonly MeshPath[];
}

export type MeshToAgent =
  /** A change of the assignment that `assign-all` has carried. A null phase ends the mesh. */
  | {
      readonly kind: "mesh-change";
      readonly phase: MeshPhase | null;
      readonly put: readonly MeshPeer[];
      readonly remove: readonly string[];
    }
  | { readonly kind: "mesh-query"; readonly sequence: number };

export type MeshToManager =
  /** A relay's whole list of node IDs with endpoints that those nodes do not report themselves. */
  | { readonly kind: "mesh-seen"; readonly endpoints: readonly (readonly [string, string])[] }
  | { readonly kind: "mesh-report"; readonly sequence: number; readonly report: MeshReport };
