/** The API's descriptions of the mesh and of its paths. */
import type { MeshPhase } from "../../../model/mesh.ts";

export const meshApiPath = "/shoal/v1/mesh";
export const pathsApiPath = "/shoal/v1/nodes/paths";
/**
 * @limit Mesh: Paths in one list. Name fewer nodes in `shoal node paths`.
 *
 * One request lists at most this many paths, which are all paths of 100 nodes.
 */
export const listedPathsMax = 10_000;

export interface MeshStatusJson {
  readonly Requested: boolean;
  readonly Phase: MeshPhase | "off";
  /** What the swarm waits for, up to a limit. It is empty once all nodes have the requested state. */
  readonly Waiting: readonly string[];
}

export interface NodePathsJson {
  readonly NodeID: string;
  readonly Hostname: string;
  /** The node's address in the mesh, or "". */
  readonly Address: string;
  readonly Implementation: "kernel" | "wireguard-go" | "";
  /** The reason why the node has no paths to show. */
  readonly Error?: string;
  readonly Paths: readonly PathJson[];
}

/** The path on which a node sends to another. The replies may take a different one. */
export interface PathJson {
  readonly NodeID: string;
  readonly Hostname: string;
  readonly Type: "direct" | "relayed" | "none";
  /** The `host:port` of a direct path, the host name of a relay, or "". */
  readonly Via: string;
  readonly RoundTripMs: number | null;
  /** The largest packet inside the mesh. It is null until it has been measured. */
  readonly MTU: number | null;
  /** The bytes sent directly to that node, including those that it relays, since the last outage. */
  readonly SentBytes: number;
}
