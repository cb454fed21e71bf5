/** The encrypted mesh between the nodes. The label `shoal.mesh` of the swarm switches it. */
import type { MeshStatusJson, NodePathsJson } from "../features/mesh/model/status.ts";

export interface MeshBackend {
  status(): Promise<MeshStatusJson>;
  /** Asks the given nodes, or all nodes if the list is empty. Throws if the mesh is off. */
  paths(references: readonly string[]): Promise<readonly NodePathsJson[]>;
}
