/** What a node's part of the mesh needs from its host, besides the core. */
import type { NodeDescription } from "../../../model/node.ts";
import type { MeshAssignment } from "../../../wire/mesh.ts";

/** The private half never leaves the node. */
export interface MeshKey {
  readonly privateKey: string;
  readonly publicKey: string;
  /** The digest of the node's TLS key when this key was made. The two are replaced together. */
  readonly certificateKey: string;
}

/** What restores the mesh after a reboot without a manager. */
export interface SavedMesh extends MeshAssignment {
  /** The newest first. */
  readonly keys: readonly MeshKey[];
}

export interface MeshHost {
  /** Returns null if nothing usable is saved. Never rejects. */
  load(): Promise<SavedMesh | null>;
  save(mesh: SavedMesh | null): Promise<void>;
  createKey(): Pick<MeshKey, "privateKey" | "publicKey">;
  /** The port of the node's cluster listener. */
  readonly port: number;
  listEndpoints(description: NodeDescription): Promise<readonly string[]>;
  /** Makes the cluster listener accept connections at this mesh address, or at none. */
  listenAt(address: string | null): Promise<void>;
  /** Returns true if the kernel answers no ping, so that other nodes find no path to it. */
  ignoresPings(): boolean;
  /** Returns true if a TCP connection runs through the mesh. */
  hasConnections(): Promise<boolean>;
}
