/** What the rows of the cluster and its nodes say about the mesh. */

/**
 * The mesh is switched on through these phases, and off in the opposite order. Nodes in neighboring
 * phases reach each other.
 * - `prepare`: Nodes accept VXLAN inside and outside the mesh, and send it outside.
 * - `send`: They accept both, and send inside.
 * - `on`: They accept only what is inside.
 */
export const meshPhases = ["prepare", "send", "on"] as const;
export type MeshPhase = (typeof meshPhases)[number];

/** The part of a node's description that it reports while the swarm has the mesh. */
export interface MeshStatus {
  /** The public keys whose private halves the node has, the newest first. */
  readonly keys: readonly string[];
  /** The port on which the node listens, for both WireGuard and cluster connections. */
  readonly port: number;
  /** The `host:port` addresses at which WireGuard may reach the node, the preferred one first. */
  readonly endpoints: readonly string[];
  /** The phase that the node has applied, or null. */
  readonly phase: MeshPhase | null;
  /** The number of nodes to which it has a path. It is reported only in the phase `prepare`. */
  readonly reachedCount?: number;
}

/** What the leader has assigned to a node. */
export interface MeshMember {
  readonly address: string;
  /** The public key that the node and its peers use. */
  readonly key: string;
  /** The node's number among the relays, or 0 if it is not a relay. */
  readonly relay: number;
  /** A copy of the cluster's phase, for decisions that read only the node. */
  readonly phase: MeshPhase;
}

/** Returns true if nodes in this phase send through the mesh. */
export function sendsInMesh(phase: MeshPhase | null | undefined): boolean {
  return phase === "send" || phase === "on";
}
