/**
 * Overlay network encryption: which networks and nodes use it, and the secrets from which keys are
 * derived.
 */
import type { InstantMs } from "../lib/clock.ts";
import type { NetworkSpec } from "./network.ts";
import type { Node } from "./node.ts";

/** Docker's driver option. Its value is ignored. */
export const encryptedOption = "encrypted";

export function isEncrypted({
  spec,
}: {
  readonly spec: Pick<NetworkSpec, "driverOptions">;
}): boolean {
  return spec.driverOptions[encryptedOption] !== undefined;
}

/** Returns whether the mesh or the node's kernel encrypts its overlay networks. */
export function canEncrypt({ description, mesh }: Pick<Node, "description" | "mesh">): boolean {
  return mesh?.phase === "on" || description?.encryptionProblem === null;
}

/**
 * A swarm-wide secret. Nodes derive a separate key from it for each direction between each pair of
 * nodes.
 */
export interface NetworkSecret {
  /** The sequence number, which increases by one with each new secret. */
  readonly number: number;
  /** 32 bytes, hex-encoded. */
  readonly secret: string;
}
/** The secrets that are sent to nodes. All of them are accepted for incoming packets. */
export interface NetworkSecrets {
  /** The previous, current and next secrets. */
  readonly secrets: readonly NetworkSecret[];
  /** The number of the current secret, which encrypts outgoing packets. */
  readonly sending: number;
}
/** The secrets as stored in the cluster row. */
export interface StoredNetworkSecrets extends NetworkSecrets {
  readonly changedAt: InstantMs;
  /**
   * Maps each secret's number to how many nodes had been removed when it was created. Those nodes
   * never received the secret.
   */
  readonly removals: Readonly<Record<number, number>>;
}
